# expect: 13:9: this override has no effect (set rate, burst, max, unlimited: true or deny: true)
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
      - { key: 10.0.0.1 }
