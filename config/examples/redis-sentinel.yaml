# Redis with replicas: Sluice asks the sentinels for the primary's address, and follows failovers.

listen: 0.0.0.0:8080
admin: { listen: 0.0.0.0:9088, token: "${SLUICE_ADMIN_TOKEN}" }

redis:
  sentinel:
    name: mymaster
    nodes: [10.0.0.1:26379, 10.0.0.2:26379, 10.0.0.3:26379]
  # Credentials for the Redis servers. If the sentinels need credentials, set them under sentinel.
  username: team-orders
  password: "${SLUICE_REDIS_PASSWORD}"
  keyPrefix: team-orders
  timeout: 30ms

upstreams:
  orders:
    servers: [http://10.0.1.1:3000, http://10.0.1.2:3000]

routes:
  - upstream: orders
    limits: [per-client]

limits:
  per-client:
    key: ip
    rate: [50/1s, 10000/1h]
