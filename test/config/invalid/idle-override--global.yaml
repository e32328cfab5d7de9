# expect: 13:16: no key matches this override: all requests have the key global (to block or exempt a client on all limits, use block or exempt)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [all]
limits:
  all:
    key: global
    rate: 100/1m
    overrides:
      - { key: 203.0.113.7, deny: true }
