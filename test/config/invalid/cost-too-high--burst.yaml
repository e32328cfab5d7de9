# expect: 14:11: every request would be denied: its cost exceeds a burst of 5 (the cost is 10; lower the cost, or raise the limit)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    algorithm: token-bucket
    rate: 100/1m
    burst: 5
    cost: 10
