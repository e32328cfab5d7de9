# expect: 12:5: ipv4Prefix has no effect: this limit does not count by ip (remove it, or add ip to the key)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    rate: 100/1m
    key: global
    ipv4Prefix: 24
