# expect: 8:14: Connection is set by Sluice and cannot be configured (remove it)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    requestHeaders:
      set: { Connection: close }
