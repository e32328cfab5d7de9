# expect: 12:5: warning: any client can bypass this limit, because the client controls path (for example, *.css also exempts /login.css; to exempt a path prefix, give it its own route)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client, all]
limits:
  per-client:
    key: ip
    rate: 100/1m
    except: { path: "*.css" }
  all:
    key: ip
    rate: 1000/1m
