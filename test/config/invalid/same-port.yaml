# expect: 3:18: listen and admin both use port 9088 (use another port for one of them)
listen: 0.0.0.0:9088
admin: { listen: 127.0.0.1:9088 }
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
