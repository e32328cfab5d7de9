# expect: 5:24: admin.token is the same token, but has different scopes (generate another one with openssl rand -hex 32)
admin:
  token: a-token-long-enough
  tokens:
    invoices: { token: a-token-long-enough, may: [read] }
routes: [{ respond: {} }]
