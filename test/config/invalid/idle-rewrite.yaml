# expect: 4:5: requestHeaders has no effect: this route has no upstream (remove it, or set upstream)
routes:
  - redirect: { to: https://example.com }
    requestHeaders: { remove: [X-Debug] }
