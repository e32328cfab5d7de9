# expect: 6:14: "nowhere/ca.pem" cannot be read: the file does not exist
# expect: 6:36: "." cannot be read: it is a directory
# expect: 6:44: "bad-file.yaml" contains no PEM private key
redis:
  url: rediss://10.0.0.1:6379
  tls: { ca: nowhere/ca.pem, cert: ., key: bad-file.yaml }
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
