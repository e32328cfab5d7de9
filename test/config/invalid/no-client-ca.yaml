# expect: 10:10: this key requires client certificates, which tls.clientCa enables (set tls.clientCa to a file with the authorities that issue them)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-service]
limits:
  per-service:
    key: certificate|ip
    rate: 100/1m
