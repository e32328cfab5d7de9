# expect: 2:18: "7946" is not a valid address (use 127.0.0.1:8080 for this machine only, or 0.0.0.0:8080 or "[::]:8080" for all interfaces)
peers: { listen: "7946", discovery: { dns: peers.internal } }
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
