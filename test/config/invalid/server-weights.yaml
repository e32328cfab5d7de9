# expect: 5:14: the numbers of weights (3) and servers (2) differ (write one weight for each server, in the same order)
upstreams:
  api:
    servers: [http://127.0.0.1:3000, http://127.0.0.1:3001]
    weights: [3, 1, 1]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
