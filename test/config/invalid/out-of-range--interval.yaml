# expect: 3:44: must be at least 10ms
# expect: 3:57: must be at least 1
peers: { listen: 127.0.0.1:7946, interval: 1ms, fanout: 0, discovery: { dns: peers.internal } }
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
