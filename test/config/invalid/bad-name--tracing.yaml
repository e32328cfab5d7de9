# expect: 9:14: "x api key" is not a valid name (use up to 64 letters, digits, . _ -, starting with a letter or digit)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
tracing:
  endpoint: http://127.0.0.1:4318
  headers: { "x api key": abc }
