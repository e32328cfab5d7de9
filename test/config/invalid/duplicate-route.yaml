# expect: 6:11: two routes are named "route-2" (rename route 1 or 2; a route without a name is called route-<position>)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - name: route-2
    match: { path: /v1/* }
    upstream: api
    limits: [per-client]
  - upstream: api
limits:
  per-client:
    key: ip
    rate: 100/1m
