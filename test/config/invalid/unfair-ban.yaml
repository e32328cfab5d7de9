# expect: 13:5: a reservation cannot be combined with ban, because it can deny clients that are within their limit (set reserve: 0)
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
    charge: { status: 401 }
    ban: 10m
