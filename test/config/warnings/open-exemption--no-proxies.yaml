# expect: 3:5: warning: any client can send query:internal, so this exempt entry has no effect without trustedProxies (exempt an IP address, an API key or a JWT claim)
exempt:
  - query:internal=1
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
