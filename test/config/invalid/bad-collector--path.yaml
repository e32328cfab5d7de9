# expect: 7:22: "http://127.0.0.1:4318/v1/traces" must not end in /v1/traces (remove /v1/traces, which is appended automatically)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
tracing: { endpoint: http://127.0.0.1:4318/v1/traces }
