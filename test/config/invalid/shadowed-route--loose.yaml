# expect: 9:5: route 2 is unreachable: route 1 always matches first (put the more specific route first; note that GET also matches HEAD, and that paths ignore case, trailing slashes and ;parameters unless the upstream has paths: exact)
# expect: 12:5: route 3 is unreachable: route 1 always matches first (put the more specific route first; note that GET also matches HEAD, and that paths ignore case, trailing slashes and ;parameters unless the upstream has paths: exact)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - match: { path: /reports/*, method: GET }
    upstream: api
  - match: { path: /reports/*, method: HEAD }
    upstream: api
    limits: [per-client]
  - match: { path: /Reports/daily, method: GET }
    upstream: api
limits:
  per-client:
    key: ip
    rate: 100/1m
