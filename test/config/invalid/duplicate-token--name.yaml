# expect: 5:5: the setting admin.token already has this name (choose another name)
admin:
  token: a-token-long-enough
  tokens:
    admin.token: another-token-long-enough
routes: [{ respond: {} }]
