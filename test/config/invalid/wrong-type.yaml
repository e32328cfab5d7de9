# expect: 4:14: expected a list, found a string (use a list: [ … ])
upstreams:
  api:
    servers: http://127.0.0.1:3000
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
