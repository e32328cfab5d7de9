# Forward auth: your existing proxy asks Sluice whether to allow each request, and gets a 200 or a 429.
#
#   nginx     auth_request    to http://127.0.0.1:9089/v1/check
#   Traefik   forwardAuth     address: http://127.0.0.1:9089/v1/check
#   Caddy     forward_auth    127.0.0.1:9089 { uri /v1/check }
#
# docs/guides/keep-your-proxy.md has the configuration of each proxy.

# Clients do not connect to Sluice, so it listens on loopback only.
listen: 127.0.0.1:8080
admin: { listen: 127.0.0.1:9088 }
forwardAuth: { listen: 127.0.0.1:9089 }

# The proxy runs on this machine.
trustedProxies: [127.0.0.1, "::1"]

upstreams:
  # The routes require an upstream, but /v1/check does not use it.
  behind:
    servers: [http://127.0.0.1:3000]

routes:
  - name: api
    match: { path: /api/* }
    upstream: behind
    limits: [per-client]
  - name: rest
    upstream: behind

limits:
  per-client:
    key: ip
    rate: 100/1m
