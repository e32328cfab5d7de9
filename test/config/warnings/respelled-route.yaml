# expect: 12:5: warning: the paths of route 1 and route 2 differ only in case, trailing slashes or ;parameters (a request uses the route that matches its path exactly, or else the first route; remove one route, or set paths: exact for the upstreams)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
  old:
    servers: [http://127.0.0.1:3001]
    paths: exact
routes:
  - match: { path: /login }
    upstream: api
    limits: [per-client]
  - match: { path: /login/ }
    upstream: api
  - match: { path: /v1/*, method: POST }
    upstream: api
  - match: { path: /V1/*, method: GET }
    upstream: api
  - match: { path: /files/* }
    upstream: old
  - match: { path: /Files/* }
    upstream: old
limits:
  per-client:
    key: ip
    rate: 100/1m
