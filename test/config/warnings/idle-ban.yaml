# expect: 12:5: warning: ban has no effect: the denials of this limit take otherwise on every route (move ban to a limit without otherwise)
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
