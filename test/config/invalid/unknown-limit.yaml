# expect: 7:14: unknown limit "per-cleint" (did you mean "per-client"?)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-cleint]
limits:
  per-client:
    key: ip
    rate: 100/1m
