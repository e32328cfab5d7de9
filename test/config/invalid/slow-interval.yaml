# expect: 12:12: the window of 2/150ms is too short for peers.interval (peers send counters every 100ms: use a window of at least 200ms, a shorter peers.interval, or sharing: redis)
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
    rate: [2/150ms, 100/1m]
    sharing: mesh
