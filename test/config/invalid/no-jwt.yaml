# expect: 3:9: JWT claims require the jwt block (add jwt: { jwks: https://…, issuer: https://…, audience: … })
# expect: 12:10: JWT claims require the jwt block (add jwt: { jwks: https://…, issuer: https://…, audience: … })
block: ["jwt:sub=42"]
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-user]
limits:
  per-user:
    key: jwt:sub
    rate: 100/1m
