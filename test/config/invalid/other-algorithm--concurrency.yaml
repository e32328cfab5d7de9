# expect: 12:11: rate is not supported by concurrency (concurrency counts requests in progress: set max, or use another algorithm)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    algorithm: concurrency
    rate: 100/1m
