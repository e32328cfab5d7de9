# A primary monitored by sentinels.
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
    sentinel:
      name: mymaster
      nodes: ["redis-0.redis.shop.svc:26379", "redis-1.redis.shop.svc:26379", "redis-2.redis.shop.svc:26379"]
    keyPrefix: orders
secrets:
  redisPassword: only-for-this-file
  sentinelPassword: only-for-this-file
