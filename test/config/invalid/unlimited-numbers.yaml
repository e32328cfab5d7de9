# expect: 13:32: rate has no effect in an override with unlimited: true (remove rate or unlimited)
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
    overrides:
      - { key: 10.0.0.1, rate: 200/1m, unlimited: true }
