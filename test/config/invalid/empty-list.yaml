# expect: 4:14: the list is empty (add at least one entry)
upstreams:
  api:
    servers: []
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
