# Many instances that exchange their counters by gossip and find each other through DNS, such as a headless service.

listen: 0.0.0.0:8080
admin: { listen: 0.0.0.0:9088, token: "${SLUICE_ADMIN_TOKEN}" }

peers:
  secret: "${SLUICE_PEER_SECRET}"
  # Number of peers that receive each broadcast.
  fanout: 3
  discovery: { dns: sluice-peers.shop.svc.cluster.local }

upstreams:
  shop:
    servers: [http://10.0.0.1:3000]

routes:
  - upstream: shop
    limits: [per-client]

limits:
  per-client:
    key: ip
    rate: 600/1m
    sharing: gossip
