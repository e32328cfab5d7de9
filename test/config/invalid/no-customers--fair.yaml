# expect: 8:3: Sluice cannot tell which part of a request identifies a customer (add a top-level setting such as customers: jwt:sub)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { upstream: api, limits: [app] }
limits:
  app: { key: global, rate: 50/1s, wait: 5s, fair: customer:team }
