# expect: 2:24: forward auth is reachable from other machines, but has no token (add token: ${SLUICE_FORWARD_AUTH_TOKEN}, or listen on 127.0.0.1)
forwardAuth: { listen: 0.0.0.0:9089 }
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
