# expect: 12:5: warning: any client can leave this limit by its choice of path (*.css also frees /login.css; give the paths below a prefix a route of their own)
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
