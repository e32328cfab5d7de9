# expect: 6:13: "user one" is not a valid user name
# expect: 7:13: the password is empty
# expect: 8:22: "10.0.0.1" is not a host name (use a host name from the server certificate, without a port)
redis:
  url: rediss://10.0.0.1:6379
  username: "user one"
  password: ""
  tls: { servername: 10.0.0.1 }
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
