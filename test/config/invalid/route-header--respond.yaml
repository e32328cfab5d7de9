# expect: 5:14: Content-Type depends on the response and cannot be configured (set respond.contentType)
routes:
  - respond: { body: <h1>Closed</h1> }
    responseHeaders:
      set: { Content-Type: text/html }
