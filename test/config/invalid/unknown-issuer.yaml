# expect: 9:72: sameAs must name another configured issuer, which must not have sameAs itself (use https://a/ or https://c/)
# expect: 11:9: jwt.otherIssuers has no entry "b", or that entry has sameAs (add the entry, or use jwt:<claim>)
routes: [{ respond: {} }]
jwt:
  jwks: https://a/k
  issuer: https://a/
  audience: api
  otherIssuers:
    b: { jwks: https://b/k, issuer: https://b/, audience: api, sameAs: a }
    c: { jwks: https://c/k, issuer: https://c/, audience: api }
block: ["jwt@b:sub=42"]
