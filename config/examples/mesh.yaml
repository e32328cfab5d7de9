# A few instances that broadcast their counters to each other ten times a second, without Redis.

listen: 0.0.0.0:8080
admin: { listen: 0.0.0.0:9088, token: "${SLUICE_ADMIN_TOKEN}" }

peers:
  # Use the same secret on all instances. To create one: openssl rand -hex 32
  secret: "${SLUICE_PEER_SECRET}"
  interval: 100ms
  discovery: { file: peers.txt }

upstreams:
  orders:
    servers: [http://10.0.0.1:3000, http://10.0.0.2:3000]

routes:
  - upstream: orders
    limits: [per-client]

limits:
  per-client:
    key: ip
    rate: 1000/10s
    sharing: mesh
    # During a network partition, each side enforces its share of the limit.
    onFailure: local
