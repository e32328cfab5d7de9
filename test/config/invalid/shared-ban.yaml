# expect: 12:5: one client could get others banned, because they can share its body:username (use a key that always includes ip, a JWT claim, a certificate or a credential)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: body:username
    rate: 100/1m
    ban: 10m
