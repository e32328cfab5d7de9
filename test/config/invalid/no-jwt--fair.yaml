# expect: 8:52: JWT claims require the jwt block (add jwt: { jwks: https://…, issuer: https://…, audience: … })
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { upstream: api, limits: [app] }
limits:
  app: { key: global, rate: 50/1s, wait: 5s, fair: jwt:sub }
