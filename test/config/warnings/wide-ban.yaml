# expect: 13:5: warning: one client can get its whole network banned (move ban to a limit without ipv4Prefix, and with an ipv6Prefix of at least 48)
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
    ipv4Prefix: 24
    ban: { for: 10m, after: 600 }
