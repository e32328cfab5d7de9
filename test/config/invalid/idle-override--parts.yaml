# expect: 13:16: no key matches this override: it has 1 part, but the key of this limit has 2 (separate the parts with commas, and use * for any value)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: [ip, route]
    rate: 100/1m
    overrides:
      - { key: 10.0.0.0/8, unlimited: true }
