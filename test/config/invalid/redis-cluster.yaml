# expect: 3:13: Redis Cluster does not support databases (remove the database number)
redis:
  cluster: [redis://10.0.0.1:6379/3, redis://10.0.0.2:6379]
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
