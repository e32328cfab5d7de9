# expect: 11:20: another rate already has the same window as 200/1m (keep the lower one)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: [100/1m, 200/60s]
