# expect: 2:1: peers has no discovery (add discovery: how instances discover their peers)
peers: { listen: 127.0.0.1:7946 }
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
