# expect: 5:11: api-keys.yaml: unknown key listen at line 3, column 1
redis: { url: redis://127.0.0.1:6379 }
rateLimitService:
  # A folder with other files.
  config: ../../../config/examples
