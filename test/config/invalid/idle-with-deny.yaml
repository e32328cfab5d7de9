# expect: 6:5: rate has no effect on a limit with deny: true (remove rate or deny)
routes: [{ respond: {}, limits: [closed] }]
limits:
  closed:
    deny: true
    rate: 100/1m
