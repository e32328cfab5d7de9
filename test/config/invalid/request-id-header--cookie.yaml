# expect: 2:18: cookie cannot contain the request ID: its name suggests that it is a credential (use a dedicated header, such as x-request-id)
requestIdHeader: cookie
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
