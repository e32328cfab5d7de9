# expect: 4:13: the Redis URL must start with redis:// or rediss:// (use redis://host:6379, or rediss://host:6379 for TLS)
# expect: 4:28: the Redis URL has port 0 (use redis://host:6379, or rediss://host:6379 for TLS)
redis:
  cluster: [10.0.0.1:6379, redis://10.0.0.2:0]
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
