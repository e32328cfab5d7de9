# expect: 15:16: no key matches this override: it is not an address (write an address, a block such as 10.0.0.0/8, or a pattern such as 10.*)
# expect: 16:16: no key matches this override: it is not an address (write an address, a block such as 10.0.0.0/8, or a pattern such as 10.*)
# expect: 17:16: no key matches this override: the prefix ip= is not used when ip is the first alternative of the key (remove ip=)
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
      - { key: office, unlimited: true }
      - { key: 10.0.0.0/33, unlimited: true }
      - { key: ip=10.0.0.*, deny: true }
