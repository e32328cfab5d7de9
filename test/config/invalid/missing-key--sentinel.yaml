# expect: 3:3: sentinel has no name (for example name: mymaster)
redis:
  sentinel: { nodes: [10.0.0.3:26379] }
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
