# expect: 5:10: customers can evade this limit: it counts by another credential than theirs (use header:x-api-key, as in customers)
customers: header:x-api-key
limits:
  budget:
    key: header:authorization|header:x-api-key
    rate: 100/1m
routes:
  - { respond: {}, requireCustomer: true, limits: [budget] }
