# expect: 6:5: warning: any client can send header:x-internal through a trusted proxy, and is then exempt (exempt an IP address, an API key or a JWT claim, or make the proxy remove this value from client requests)
# expect: 7:5: warning: 0.0.0.0/0 exempts all clients (remove it)
# expect: 8:5: warning: any client can send header:user-agent, so this entry exempts only requests that a trusted proxy makes itself (exempt an IP address, an API key or a JWT claim)
trustedProxies: [10.0.0.0/8]
exempt:
  - header:x-internal=1
  - 0.0.0.0/0
  - header:user-agent=probe
  - header:x-api-key=sk-partner
  - 198.51.100.7
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
