# expect: 12:5: ban cannot be used on a limit whose denials take otherwise on a route (move ban to a limit without otherwise)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [{ limit: per-client, otherwise: { respond: {} } }]
limits:
  per-client:
    key: ip
    rate: 100/1m
    ban: 10m
