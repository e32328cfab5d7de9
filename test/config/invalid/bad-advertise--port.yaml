# expect: 3:11: peers.listen has port 0, but peers must know the port (for example 7946)
peers:
  listen: 127.0.0.1:0
  discovery: { dns: peers.internal }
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
