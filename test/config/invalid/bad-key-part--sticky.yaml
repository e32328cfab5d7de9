# expect: 5:13: servers cannot be chosen by a field of the body (use ip, a header or a cookie)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
    sticky: body:user
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
