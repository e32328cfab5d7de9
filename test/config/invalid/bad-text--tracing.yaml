# expect: 9:25: the value of a header must be visible ASCII characters, with spaces only between them
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
tracing:
  endpoint: http://127.0.0.1:4318
  headers: { x-api-key: "two\nlines" }
