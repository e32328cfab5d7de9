# expect: 5:3: upstream "old" is not used by any route (add it to a route, or remove it)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
  old:
    servers: [http://127.0.0.1:3001]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
