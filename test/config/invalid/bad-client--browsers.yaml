# expect: 2:9: this pattern would block common browsers (use the name of the bot, such as header:user-agent=*GPTBot*)
block: ["header:user-agent=*Safari*"]
routes:
  - respond: {}
