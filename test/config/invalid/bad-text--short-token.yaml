# expect: 4:10: the token must have at least 16 characters (generate one with openssl rand -hex 32)
# expect: 5:21: the token must have at least 16 characters (generate one with openssl rand -hex 32)
admin:
  token: fifteen-letters
  tokens: { oncall: x }
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
