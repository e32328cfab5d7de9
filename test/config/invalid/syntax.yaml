# expect: 11:1: the indentation is wrong here (align the keys of a map)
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
