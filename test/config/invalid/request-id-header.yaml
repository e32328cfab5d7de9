# expect: 2:18: X-Auth-Token cannot contain the request ID: its name suggests that it is a credential (use a dedicated header, such as x-request-id)
requestIdHeader: X-Auth-Token
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
