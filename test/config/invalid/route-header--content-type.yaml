# expect: 8:14: Content-Type depends on the response and cannot be configured (set it in the application)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    responseHeaders:
      set: { Content-Type: text/html }
