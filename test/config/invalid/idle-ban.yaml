# expect: 12:5: ban cannot be used on a limit that sends denied requests to an alternative route with "otherwise" (move ban to a limit that has no alternative route)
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
