# expect: 4:26: "missing.txt" cannot be used: the file does not exist (use a file with one IP address or network per line)
# expect: 5:17: "address-file.yaml" cannot be used: line 4 is not an IP address or network (use a file with one IP address or network per line)
# expect: 9:41: only the ip field can read its values from a file (list the patterns here)
trustedProxies: [{ file: missing.txt }]
block: [{ file: address-file.yaml }]
routes:
  - { respond: {}, limits: [bots] }
limits:
  bots: { match: { header:user-agent: { file: bots.txt } }, deny: true }
