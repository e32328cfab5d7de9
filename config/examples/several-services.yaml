# Several services behind one address, with a limit for all of them. docs/guides/route-requests.md explains each part.

listen: 0.0.0.0:8080

upstreams:
  pages:
    servers: [http://127.0.0.1:3000]
  users:
    servers: [http://127.0.0.1:4000]

routes:
  - name: www
    match: { host: www.example.com }
    # The redirect keeps the path and the query.
    redirect: { to: https://example.com }
  - name: users
    match: { path: /api/users/* }
    upstream: users
    # A request for /api/users/7 reaches the service as /7.
    replacePrefix: /
    requestHeaders:
      set: { X-Real-IP: "{clientIp}" }
      remove: [X-Debug]
    limits: [per-client]
  - name: reports
    match: { path: /reports/* }
    respond: { status: 503, body: Reports are back on Monday. }
  - name: pages
    upstream: pages
    responseHeaders:
      set: { X-Content-Type-Options: nosniff }
      remove: [Server, X-Powered-By]
    limits: [per-client]

limits:
  per-client:
    key: ip
    rate: 300/1m
