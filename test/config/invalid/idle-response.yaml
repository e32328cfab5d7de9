# expect: 13:7: this response has no effect (add status, body or headers, or remove it)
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
      headers: {}
