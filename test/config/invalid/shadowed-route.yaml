# expect: 11:5: route 3 is unreachable: route 1 and route 2 always match first (put the more specific route first; note that GET also matches HEAD, and that paths ignore case, trailing slashes and ;parameters unless the upstream has paths: exact)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - match: { path: /v1/*, method: [GET, HEAD] }
    upstream: api
    limits: [per-client]
  - match: { path: /v1/*, method: POST }
    upstream: api
  - match: { host: "*.example.com", path: /v1/orders/*, method: [POST, GET] }
    upstream: api
  - match: { path: /v1/orders }
    upstream: api
limits:
  per-client:
    key: ip
    rate: 100/1m
