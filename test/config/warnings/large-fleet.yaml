# expect: 4:3: warning: with 200 instances, the fleet has outgrown sharing: random-leaders (random-leaders is recommended for up to 128 instances; use sharing: redis; see docs/guides/size-a-fleet.md#maximum-fleet-size)
redis:
  url: redis://127.0.0.1:6379
  instances: 200
  keyPrefix: shop
peers:
  listen: 127.0.0.1:7946
  discovery: { registry: redis }
routes:
  - { respond: {}, limits: [per-client] }
limits:
  per-client: { key: ip, rate: 10/1s, sharing: random-leaders }
