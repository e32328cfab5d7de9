# Exact limits without a store: each key has an instance that decides on it.

listen: 0.0.0.0:8080
admin: { listen: 0.0.0.0:9088, token: "${SLUICE_ADMIN_TOKEN}" }

peers:
  # Resolves to the addresses of all instances.
  discovery: { dns: sluice.internal }
  # The same on all instances. To create one: openssl rand -hex 32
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
