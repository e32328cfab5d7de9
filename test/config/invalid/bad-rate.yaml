# expect: 11:19: "1000 per hour" is not a rate (use count/window, such as 100/1m, 10/1s or 1000/1mo)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: [10/1s, 1000 per hour]
