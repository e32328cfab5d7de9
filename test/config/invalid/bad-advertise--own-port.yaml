# expect: 4:14: port 0 is not a valid port (use the address at which peers reach this instance)
peers:
  listen: 127.0.0.1:7946
  advertise: 127.0.0.1:0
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
