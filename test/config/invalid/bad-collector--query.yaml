# expect: 7:22: the URL of the collector must not have a query or fragment (put an API key into tracing.headers)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
tracing: { endpoint: "https://otel.example.com/otlp?team=shop" }
