# expect: 10:10: "body:user..name" is not a valid key part (use body:<field>, or body:<object>.<field>)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: body:user..name
    rate: 100/1m
