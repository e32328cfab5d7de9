# expect: 12:29: "6xx" is not a status (use 200 to 599, or a class: 5xx)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
    charge: { status: [401, 6xx] }
