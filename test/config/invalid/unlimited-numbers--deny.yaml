# expect: 14:32: rate has no effect in an override with deny: true (remove rate or deny)
# expect: 15:49: deny and unlimited contradict each other (remove one)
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
      - { key: 10.0.0.1, rate: 200/1m, deny: true }
      - { key: 10.0.0.2, unlimited: true, deny: true }
