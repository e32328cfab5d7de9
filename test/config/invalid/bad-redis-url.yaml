# expect: 3:8: the Redis URL must start with redis:// or rediss:// (use redis://host:6379, or rediss://host:6379 for TLS)
redis:
  url: http://user:secret@127.0.0.1:6379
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
