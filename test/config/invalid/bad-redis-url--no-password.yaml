# expect: 3:8: the Redis URL has a user, but no password (use redis://user:password@host:6379)
redis:
  url: redis://user@10.0.0.1:6379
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
