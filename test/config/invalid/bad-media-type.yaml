# expect: 13:20: "json" is not a media type (write application/json or text/plain, for example)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
    response:
      contentType: json
      body: '{}'
