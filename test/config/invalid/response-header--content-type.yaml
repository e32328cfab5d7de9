# expect: 13:18: content-type cannot be set here (set contentType instead)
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
      headers: { content-type: text/plain }
