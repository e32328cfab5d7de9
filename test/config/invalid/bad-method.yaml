# expect: 6:28: "PSOT" is not a request method (did you mean "POST"?)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - match: { method: [GET, PSOT] }
    upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
