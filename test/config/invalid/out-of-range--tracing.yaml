# expect: 7:55: must be at most 1
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
tracing: { endpoint: "http://127.0.0.1:4318", sample: 10 }
