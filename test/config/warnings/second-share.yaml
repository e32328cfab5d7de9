# expect: 8:11: warning: customers can get a second share: fair lacks one of their credentials (use header:x-api-key|header:authorization, as in customers)
customers: header:x-api-key|header:authorization
limits:
  capacity:
    key: global
    rate: 100/1m
    wait: 1s
    fair: header:x-api-key
routes:
  - { respond: {}, requireCustomer: true, limits: [capacity] }
