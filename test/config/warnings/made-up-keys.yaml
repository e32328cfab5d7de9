# expect: 17:19: warning: clients can evade this limit: every key that they make up gets a fresh quota (add a limit with key: ip to the same route)
# expect: 19:22: warning: clients can evade this limit: every key that they make up gets a fresh quota (add a limit with key: ip to the same route)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - match: { path: /avoidable/* }
    upstream: api
    limits: [per-key, per-session]
  - match: { path: /tried-out/* }
    upstream: api
    limits: [per-tenant, shadow]
  - match: { path: /bounded/* }
    upstream: api
    limits: [per-key, per-client]
limits:
  per-key: { key: header:x-api-key|ip, rate: 100/1m }
  per-session: { key: cookie:session, rate: 100/1m }
  per-tenant: { key: [ip, query:tenant], rate: 100/1m }
  shadow: { key: ip, rate: 100/1m, mode: shadow }
  per-client: { key: ip, rate: 1000/1m }
