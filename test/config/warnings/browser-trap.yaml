# expect: 12:5: warning: any web page can get its visitors banned by embedding an <img> whose URL this limit denies (exclude browsers with except: { header:sec-fetch-site: "*" })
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
