# expect: 13:16: no key matches this override: the address needs the prefix ip=, because ip is not the first alternative (add ip=)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: header:x-api-key|ip
    rate: 100/1m
    overrides:
      - { key: 10.0.0.0/8, unlimited: true }
