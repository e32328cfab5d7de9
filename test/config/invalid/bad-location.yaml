# expect: 3:21: "example.com" is not a URL or a path (use https://example.com, or /path)
routes:
  - redirect: { to: example.com }
