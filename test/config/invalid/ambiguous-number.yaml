# expect: 7:67: 1.000 is ambiguous, because a dot can also separate thousands (write 1000 or 1)
# expect: 8:45: "$1.500/1mo" is ambiguous, because a dot can also separate thousands (write $1500/1mo or $1.50/1mo)
upstreams: { api: { servers: [http://127.0.0.1:3000] } }
routes:
  - { upstream: api, limits: [bursts, budget] }
limits:
  bursts: { key: ip, algorithm: token-bucket, rate: 10/1h, burst: 1.000 }
  budget: { key: ip, cost: llm-price, rate: $1.500/1mo }
