# expect: 2:1: the configuration has no routes (add a routes list with at least one route)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
limits:
  per-client: { key: ip, rate: 100/1m }
