# expect: 5:5: warning: any client can send header:user-agent through a trusted proxy, and is then exempt (exempt an address, an API key or a claim of a token, or let the proxy remove it from the requests of clients)
# expect: 6:5: warning: 0.0.0.0/0 exempts all clients (remove it)
trustedProxies: [10.0.0.0/8]
exempt:
  - header:user-agent=probe
  - 0.0.0.0/0
  - header:x-api-key=sk-partner
  - 198.51.100.7
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
