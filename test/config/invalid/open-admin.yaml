# expect: 2:18: the admin listener is reachable from other machines, but has no token (add token: ${SLUICE_ADMIN_TOKEN}, or listen on 127.0.0.1)
admin: { listen: 0.0.0.0:9088 }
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
