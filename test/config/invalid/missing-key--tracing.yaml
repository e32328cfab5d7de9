# expect: 7:1: tracing has no endpoint (for example endpoint: http://127.0.0.1:4318)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
tracing: { sample: 0.1 }
