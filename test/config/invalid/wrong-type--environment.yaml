# expect: 5:14: "${SLUICE_TEST_WORD}" has an invalid value, expected a whole number
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
    retries: ${SLUICE_TEST_WORD}
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
