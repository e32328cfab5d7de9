# expect: 12:11: warning: a restart resets the quota of 1000/1mo, because its counters are kept only in memory (add data: <directory> to save the counters, or use redis)
# expect: 17:20: warning: a restart resets the quota of 500/1d, because its counters are kept only in memory (add data: <directory> to save the counters, or use redis)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [monthly, per-key]
limits:
  monthly:
    key: ip
    rate: 1000/1mo
  per-key:
    key: header:x-api-key
    rate: 10/1m
    plans:
      pro: { rate: 500/24h }
