# expect: 11:10: max is not supported by sliding-window (max applies only to concurrency; remove it, or write algorithm: concurrency)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    max: 10
