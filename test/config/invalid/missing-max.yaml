# expect: 9:3: a concurrency limit requires max (for example max: 10)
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
