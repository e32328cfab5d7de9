# expect: 5:14: must be at most 24d
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
    timeout: 30d
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
