# expect: 12:5: warning: a client can leave all limits of a route with this limit by what it sends (add a limit with key: ip and without conditions to the same route)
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
    match: { header:user-agent: "*bot*" }
