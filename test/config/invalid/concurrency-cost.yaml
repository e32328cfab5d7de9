# expect: 13:11: a concurrency limit cannot have a cost (every request counts as one; remove cost)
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
    max: 10
    cost: header:x-weight
