# expect: 9:3: Sluice cannot tell which part of a request identifies a customer (add a top-level setting such as customers: jwt:sub)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-team]
limits:
  per-team:
    key: customer:team
    rate: 100/1m
