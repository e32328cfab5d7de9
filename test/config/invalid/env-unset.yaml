# expect: 2:17: the environment variable SLUICE_UNSET_TOKEN is not set (set it, add a default with ${SLUICE_UNSET_TOKEN:-value}, or write $${ for a literal ${)
admin: { token: ${SLUICE_UNSET_TOKEN} }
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
