# expect: 4:22: no customer can be known: it is unclear what identifies a customer (set customers: header:authorization|header:x-api-key, or customers: jwt:sub)
routes:
  - respond: {}
    requireCustomer: true
