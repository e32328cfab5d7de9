# expect: 12:5: unknown key "algoritm" (did you mean "algorithm"?)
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
    algoritm: token-bucket
