# expect: 8:20: the path "/users/:id/orders" has an unsupported pattern (use /users/{id}/orders)
# expect: 10:20: the path "/files/[0-9]+" has an unsupported pattern (use /files/{id})
# expect: 12:20: the path "/docs/**" has an unsupported pattern (use /docs/*)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - match: { path: "/users/:id/orders" }
    upstream: api
  - match: { path: "/files/[0-9]+" }
    upstream: api
  - match: { path: "/docs/**" }
    upstream: api
