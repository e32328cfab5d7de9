# expect: 3:18: listen and peers both use port 7946 (use another port for one of them)
listen: 0.0.0.0:7946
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
