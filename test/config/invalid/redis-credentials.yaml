# expect: 5:3: the URL has credentials, but redis.username is set, too (set the credentials in one place)
# expect: 6:3: the URL has credentials, but redis.password is set, too (set the credentials in one place)
redis:
  url: redis://u:secret@10.0.0.1:6379
  username: u
  password: secret
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
