# expect: cannot be read: it is not UTF-8 (save it as UTF-8)
# A comment in Latin-1: café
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
