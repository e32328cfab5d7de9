# expect: 5:5: unknown key "usageTimeout" (did you mean "abandonTimeout"?)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
    usageTimeout: 5m
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
