# expect: 12:27: "Berlin" is not a time zone (use a name such as Europe/Berlin or UTC)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [monthly]
limits:
  monthly:
    key: ip
    rate: 1000/1mo
    calendar: { timeZone: Berlin }
