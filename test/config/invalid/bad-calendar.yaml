# expect: 14:15: 100/14d cannot be aligned with the calendar (use 1d, 1w or 1mo, or a window below one day)
# expect: 18:15: calendar has no effect (it applies to rates per 1d, 1w or 1mo; remove it)
# expect: 21:11: token-bucket does not support calendar windows (use algorithm: fixed-window)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [weekly, daily, monthly]
limits:
  weekly:
    key: ip
    rate: 100/2w
    calendar: { timeZone: Europe/Berlin }
  daily:
    key: ip
    rate: 100/1h
    calendar: { timeZone: Europe/Berlin }
  monthly:
    key: ip
    rate: 10000/1mo
    algorithm: token-bucket
