# expect: 2:18: content-length cannot contain the request ID: it has another meaning in HTTP (use a dedicated header, such as x-request-id)
requestIdHeader: content-length
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
