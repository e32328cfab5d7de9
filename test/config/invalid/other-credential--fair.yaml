# expect: 8:11: customers can get more shares: fair names another credential than theirs (use header:x-api-key, as in customers)
customers: header:x-api-key
limits:
  capacity:
    key: global
    rate: 100/1m
    wait: 1s
    fair: header:authorization|header:x-api-key
routes:
  - { respond: {}, requireCustomer: true, limits: [capacity] }
