# expect: 7:18: expected a map, found a string (use { path: … })
# expect: 9:12: expected a map, found a string (use { path: … })
# expect: 10:15: expected a map, found a string (use { to: … })
upstreams:
  app:
    servers: [http://127.0.0.1:3000]
    healthCheck: /healthz
routes:
  - match: /old
    redirect: https://example.com
  - upstream: app
