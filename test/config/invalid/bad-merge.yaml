# expect: 3:7: << can only merge maps (use <<: *name, where &name marks a map)
server:
  <<: 10s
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
