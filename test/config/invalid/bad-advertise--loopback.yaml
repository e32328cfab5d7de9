# expect: 4:14: this is a loopback address, but peers.listen does not listen on loopback (use the address at which peers reach this instance)
peers:
  listen: 10.1.2.3:7946
  advertise: 127.0.0.1:7946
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
