# expect: 6:15: unknown upstream "apis" (did you mean "api"?)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: apis
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
