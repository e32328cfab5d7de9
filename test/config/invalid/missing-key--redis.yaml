# expect: 2:1: redis has no url, cluster or sentinel (for example url: redis://127.0.0.1:6379)
redis:
  keyPrefix: team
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
