# expect: 3:9: warning: jwks uses http://, so anyone on the network path can replace the keys and forge tokens (use https://)
jwt:
  jwks: http://id.example.com/jwks.json
  issuer: https://id.example.com/
  audience: api
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
