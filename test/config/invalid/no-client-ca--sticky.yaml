# expect: 5:13: this key requires client certificates, which tls.clientCa enables (set tls.clientCa to a file with the authorities that issue them)
upstreams:
  api:
    servers: [http://127.0.0.1:3000, http://127.0.0.1:3001]
    sticky: certificate
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
