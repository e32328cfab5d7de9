# expect: 13:16: no key matches this override: it is a network, but this part of the key is not ip (to select a network, use match or except with ip: [10.0.0.0/8])
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: header:x-api-key
    rate: 100/1m
    overrides:
      - { key: 10.0.0.0/8, unlimited: true }
