# expect: 12:14: sharing: redis requires a redis block, which is missing (add redis: { url: redis://127.0.0.1:6379 }, or set sharing: local)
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
    sharing: redis
