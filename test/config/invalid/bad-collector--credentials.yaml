# expect: 7:22: "https://***@otel.example.com:4318" has credentials (use tracing.headers)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
tracing: { endpoint: "https://user:hunter2@otel.example.com:4318" }
