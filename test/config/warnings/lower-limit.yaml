# expect: 13:9: warning: limit "per-address" allows these clients only 300/1m (raise that limit, or add plans to it)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-key, per-address]
limits:
  per-key:
    key: header:x-api-key
    rate: 100/1m
    overrides:
      - { key: partner, rate: 1000/1m }
      - { key: small-partner, rate: 200/1m }
  per-address:
    key: ip
    rate: 300/1m
