# The values that a test starts from unless it chooses its own security.
security: { enabled: false }
