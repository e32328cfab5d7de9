# expect: 2:9: Sluice cannot tell which part of a request identifies a customer (add a top-level setting such as customers: jwt:sub)
block: [customer:team=acme]
routes:
  - respond: {}
