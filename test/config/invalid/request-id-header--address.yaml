# expect: 2:18: x-visitor cannot contain the request ID: it is the clientIpHeader (use a dedicated header, such as x-request-id)
requestIdHeader: x-visitor
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
trustedProxies: [10.0.0.0/8]
clientIpHeader: X-Visitor
