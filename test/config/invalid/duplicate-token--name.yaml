# expect: 5:5: this name is reserved for the token in admin.token (choose another name)
admin:
  token: a-token-long-enough
  tokens:
    admin.token: another-token-long-enough
routes: [{ respond: {} }]
