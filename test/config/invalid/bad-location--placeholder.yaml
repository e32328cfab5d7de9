# expect: 3:21: "https://{host}" is not a URL or a path (use https://example.com, or /path)
routes:
  - redirect: { to: 'https://{host}' }
