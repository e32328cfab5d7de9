# Exact limits without Redis: for each client, one instance (the leader) keeps the counter and checks all requests.

listen: 0.0.0.0:8080
admin: { listen: 0.0.0.0:9088, token: "${SLUICE_ADMIN_TOKEN}" }

peers:
  # A DNS name that resolves to the addresses of all instances.
  discovery: { dns: sluice.internal }
  # Use the same secret on all instances. To create one: openssl rand -hex 32
  secret: "${SLUICE_PEER_SECRET}"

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
