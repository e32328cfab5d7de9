# expect: 12:5: warning: a web page can get its readers banned, with an <img> that this limit denies (spare browsers with except: { header:sec-fetch-site: "*" })
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [trap]
limits:
  trap:
    match: { path: /.env }
    deny: true
    ban: 1h
    key: ip
