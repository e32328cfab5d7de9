# expect: 10:10: header:x-api-key is never used: ip is always present (put ip last)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip|header:x-api-key
    rate: 100/1m
