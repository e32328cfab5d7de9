# expect: 14:16: this limit has no effect: the override * exempts every key (set these values on the limit itself, or narrow the pattern)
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
      - { key: 10.0.0.0/8, unlimited: true }
      - { key: "*", unlimited: true }
