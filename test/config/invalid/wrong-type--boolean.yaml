# expect: 5:19: expected true or false, found "yes" (write true)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
    preserveHost: yes
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
