# expect: 12:3: limit "per-tenant" is not used by any route (add it to a route, or remove it)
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
  per-tenant:
    key: header:x-tenant
    rate: 5000/1h
