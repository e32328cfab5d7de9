# A Redis Cluster with TLS and an ACL user for this team.

listen: 0.0.0.0:8080
admin: { listen: 0.0.0.0:9088, token: "${SLUICE_ADMIN_TOKEN}" }

redis:
  # List all nodes, including the replicas, so that a new instance can start while some nodes are down.
  cluster:
    - rediss://10.0.0.1:6379
    - rediss://10.0.0.2:6379
    - rediss://10.0.0.3:6379
    - rediss://10.0.0.4:6379
    - rediss://10.0.0.5:6379
    - rediss://10.0.0.6:6379
  # docs/guides/make-redis-highly-available.md has the ACL rule for this user.
  username: shop
  password: "${SLUICE_REDIS_PASSWORD}"
  # The host name in the nodes' certificates. For a private certificate authority, add ca: /etc/sluice/redis-ca.pem
  tls: { servername: redis.internal }
  keyPrefix: shop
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
