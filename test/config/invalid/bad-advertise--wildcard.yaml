# expect: 4:14: peers cannot reach this instance at a wildcard address (use the address at which peers reach this instance)
peers:
  listen: 0.0.0.0:7946
  advertise: 0.0.0.0:7946
  secret: ${SLUICE_PEER_SECRET}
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
