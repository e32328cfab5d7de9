# expect: 4:5: token invoices has no may (for example may: ["read"])
admin:
  tokens:
    invoices: { token: a-token-long-enough }
routes: [{ respond: {} }]
