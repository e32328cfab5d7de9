# expect: 4:52: username is set, but password is missing (set password; if the user has none, use any value)
# expect: 5:3: username is set, but password is missing (set password; if the user has none, use any value)
redis:
  sentinel: { name: main, nodes: [10.0.0.3:26379], username: watcher }
  username: counter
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
