# expect: 14:12: lease: auto has no effect: all decisions on this limit are made in memory (remove it, or share the limit through Redis or leaders)
peers: { listen: 127.0.0.1:7946, discovery: { dns: peers.internal } }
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
    sharing: mesh
    lease: auto
