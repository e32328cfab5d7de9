# expect: 8:3: it is unclear what identifies a customer (set it, for example customers: jwt:sub)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { upstream: api, limits: [app] }
limits:
  app: { key: global, rate: 50/1s, wait: 5s, fair: customer:team }
