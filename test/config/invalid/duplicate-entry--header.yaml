# expect: 9:16: this entry is a duplicate (remove it)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    responseHeaders:
      set: { Server: shop }
      remove: [server]
