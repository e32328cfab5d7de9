# expect: 15:11: warning: a restart of all instances resets the quota of 1000/30d, because its counters are kept only in memory (mesh cannot save counters; use sharing: redis or random-leaders)
# expect: 21:20: warning: a restart of all instances resets the quota of 500/1d, because its counters are kept only in memory (gossip cannot save counters; use sharing: redis or random-leaders)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
peers:
  listen: 127.0.0.1:7946
  discovery: { hosts: ["127.0.0.1:7946", "127.0.0.1:7947"] }
routes:
  - upstream: api
    limits: [monthly, per-key, saved]
limits:
  monthly:
    key: ip
    rate: 1000/30d
    sharing: mesh
  per-key:
    key: header:x-api-key
    rate: 100/1m
    plans:
      pro: { rate: 500/24h }
    sharing: gossip
  saved:
    key: ip
    rate: 9000/1d
