# expect: 12:5: warning: a client can change its request so that neither this limit nor any other limit of the route applies (add a limit with key: ip and without conditions to the same route)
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
