# expect: 2:57: registry: redis requires a redis block, which is missing (add redis: { url: redis://127.0.0.1:6379 })
peers: { listen: 127.0.0.1:7946, discovery: { registry: redis } }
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
    sharing: mesh
