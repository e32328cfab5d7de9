# expect: 8:18: requests on the route for /* never have param:tenant (name the segment in match.path of that route, or remove the limit from the route)
# expect: 9:17: the path /a/{tenant}/{id}/{id} has {id} more than once (give each segment its own name)
# expect: 10:50: no route with this limit has {tennant} in its path (name a segment in match.path, such as /items/{tennant}/*)
routes:
  - { match: { path: "/a/{tenant}/{id}/{id}" }, respond: {}, limits: [shared, twice, either] }
  - { respond: {}, limits: [shared, misspelled, either] }
limits:
  shared: { key: param:tenant, rate: 100/1m }
  twice: { key: param:id, rate: 100/1m }
  misspelled: { key: ip, match: { param:tennant: acme }, rate: 100/1m }
  either: { key: param:tenant|ip, rate: 100/1m }
