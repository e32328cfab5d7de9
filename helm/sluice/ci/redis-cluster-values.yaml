# A Redis Cluster with TLS. The CA certificate is in a mounted Secret, the password in an existing one.
config:
  upstreams:
    orders:
      servers: ["http://orders.shop.svc:3000"]
  routes:
    - match: { path: /v1/orders/* }
      upstream: orders
      limits: [per-client]
  limits:
    per-client: { key: "header:x-api-key|ip", rate: 100/1m }
  redis:
    cluster: ["rediss://redis-0.redis.shop.svc:6379", "rediss://redis-1.redis.shop.svc:6379"]
    keyPrefix: orders
    username: sluice
    tls: { ca: /etc/redis-tls/ca.crt }
secrets:
  existingSecret: orders-gateway
  keys:
    redisPassword: redis-password
extraVolumes:
  - name: redis-tls
    secret: { secretName: redis-tls }
extraVolumeMounts:
  - { name: redis-tls, mountPath: /etc/redis-tls, readOnly: true }
