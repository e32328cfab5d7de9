# expect: 12:11: every request would be denied: its cost exceeds 100/1m (the cost is 200; lower the cost, or raise the limit)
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
    cost: 200
    overrides:
      - { key: 10.0.0.1, rate: 150/1m }
