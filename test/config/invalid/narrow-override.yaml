# expect: 14:14: these addresses share one counter with the rest of their /24 (name the whole network, or use unlimited: true or deny: true)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    rate: 100/1m
    key: ip
    ipv4Prefix: 24
    overrides:
      - key: 192.0.2.7
        rate: 500/1m
