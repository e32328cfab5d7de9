# expect: 6:16: keepAlive cannot be false with http2, because HTTP/2 requests share connections (remove keepAlive or http2)
upstreams:
  app:
    servers: [http://127.0.0.1:3000]
    http2: true
    keepAlive: false
routes:
  - upstream: app
