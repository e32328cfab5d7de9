# expect: 9:1: this line is indented with a tab (use spaces)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
	per-client: { key: ip, rate: 100/1m }
