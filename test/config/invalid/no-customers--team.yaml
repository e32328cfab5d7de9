# expect: 9:3: it is unclear what identifies a customer (set it, for example customers: jwt:sub)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-team]
limits:
  per-team:
    key: customer:team
    rate: 100/1m
