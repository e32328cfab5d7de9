# expect: 10:11: global has no effect in combination with other parts (remove global, or the other parts)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: [global, ip]
    rate: 100/1m
