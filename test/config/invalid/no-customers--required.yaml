# expect: 4:22: requireCustomer cannot recognize any customer: Sluice cannot tell which part of a request identifies a customer (set customers: header:authorization|header:x-api-key, or customers: jwt:sub)
routes:
  - respond: {}
    requireCustomer: true
