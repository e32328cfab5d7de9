# expect: 4:50: the list is empty (add at least one entry)
admin:
  tokens:
    invoices: { token: a-token-long-enough, may: [] }
routes: [{ respond: {} }]
