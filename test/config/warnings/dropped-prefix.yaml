# expect: 11:9: warning: otherwise sends other paths to the same upstream, because it does not inherit replacePrefix (set replacePrefix in otherwise, too)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - match: { path: /api/* }
    upstream: api
    replacePrefix: /public
    limits:
      - limit: included
        otherwise: { upstream: api, limits: [overage] }
limits:
  included: { key: ip, rate: 100/1m }
  overage: { key: ip, rate: 1000/1m }
