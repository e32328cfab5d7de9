# expect: 5:5: discovery has registry and dns (set only one of hosts, file, registry and dns)
peers:
  listen: 127.0.0.1:7946
  discovery:
    dns: peers.internal
    registry: redis
redis: { url: redis://127.0.0.1, keyPrefix: shop }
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
