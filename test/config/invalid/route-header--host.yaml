# expect: 8:16: the Host header cannot be removed (set it to another value instead)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    requestHeaders:
      remove: [Host]
