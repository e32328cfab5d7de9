# expect: 9:3: limit per-client has no key (for example key: ip)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    rate: 100/1m
