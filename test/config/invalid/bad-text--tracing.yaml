# expect: 9:25: a header value must consist of visible ASCII characters and spaces, and must not start or end with a space
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
tracing:
  endpoint: http://127.0.0.1:4318
  headers: { x-api-key: "two\nlines" }
