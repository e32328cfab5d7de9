# expect: 2:10: "legcy" is not a valid value here (did you mean "legacy"?)
headers: legcy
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
