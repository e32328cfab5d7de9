# expect: 6:5: route 1 has no upstream, redirect, respond or usage (add upstream: name of the upstream to which Sluice forwards the requests)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - match: { path: /v1/* }
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
