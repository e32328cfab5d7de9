# expect: 13:12: lease: auto is not supported by token-bucket (lease: auto works only with sliding-window and fixed-window; remove it)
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
    algorithm: token-bucket
    lease: auto
