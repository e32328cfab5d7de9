# expect: 15:31: no request matches this pattern: it is not an address (write an address, a block such as 10.0.0.0/8, or a pattern such as 10.*)
# expect: 15:46: no request matches this pattern: path never has this form (write it like /login or /static/*)
# expect: 16:23: no request matches this pattern: patterns in "except" are case-sensitive (write it like GET, or [GET, HEAD])
# expect: 16:46: no request matches this pattern: it is a network, but this part of the key is not ip (to select a network, use match or except with ip: [10.0.0.0/8])
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
    match: { ip: [10.0.0.0/8, office], path: login }
    except: { method: get, header:x-real-ip: 10.0.0.0/8 }
