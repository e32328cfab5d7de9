# expect: 8:25: unknown placeholder {clientIP} (did you mean {clientIp}?)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    requestHeaders:
      set: { X-Real-IP: '{clientIP}' }
