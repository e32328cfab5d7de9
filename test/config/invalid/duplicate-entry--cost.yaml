# expect: 7:26: this entry is a duplicate (remove it)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client, { limit: per-client, cost: 2 }]
limits:
  per-client:
    key: ip
    rate: 100/1m
