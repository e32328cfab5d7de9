# expect: 5:3: redis has url and cluster (set only one of url, cluster and sentinel)
# expect: 6:3: redis has url and sentinel (set only one of url, cluster and sentinel)
redis:
  url: redis://10.0.0.1:6379
  cluster: [redis://10.0.0.2:6379]
  sentinel: { name: main, nodes: [10.0.0.3:26379] }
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
