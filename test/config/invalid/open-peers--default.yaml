# expect: 2:8: peers.listen is reachable from other machines, but peers.secret is not set (add secret: ${SLUICE_PEER_SECRET} with the same value on all instances, or listen on 127.0.0.1)
peers: { discovery: { dns: peers.internal } }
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
