# expect: 3:9: warning: 0.0.0.0/0 blocks all clients (remove it)
# expect: 3:20: warning: ::/0 blocks all clients (remove it)
block: [0.0.0.0/0, "::/0"]
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
