# expect: 8:37: this issuer is listed twice, so its tokens could belong to either entry (remove one entry)
routes: [{ respond: {} }]
jwt:
  jwks: https://a/k
  issuer: https://a/
  audience: api
  otherIssuers:
    b: { jwks: https://b/k, issuer: https://a/, audience: api }
