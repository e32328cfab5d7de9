# expect: 10:3: Sluice cannot tell which part of a request identifies a customer (add a top-level setting such as customers: jwt:sub)
# expect: 14:3: Sluice cannot tell which part of a request identifies a customer (add a top-level setting such as customers: jwt:sub)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-key, per-user, per-address]
limits:
  per-key:
    key: header:x-api-key
    rate: 100/1m
    plans: { pro: { rate: 1000/1m } }
  per-user:
    key: cookie:user
    rate: 100/1m
    plans: { pro: { rate: 1000/1m } }
  per-address:
    key: ip
    rate: 1000/1m
