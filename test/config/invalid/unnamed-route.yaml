# expect: 4:5: this route needs a name, because limit "per-route" counts by route, and default names change with the order of the routes (add name: route-2 to keep its counters; if you have just moved the route, use its previous number)
routes:
  - { name: search, match: { path: /search }, respond: {}, limits: [per-route] }
  - respond: {}
    limits: [per-route]
limits:
  per-route: { key: [ip, route], rate: 100/1m }
