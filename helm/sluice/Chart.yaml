apiVersion: v2
name: sluice
description: A rate-limiting HTTP reverse proxy whose instances share their limits.
type: application
version: 0.3.0
appVersion: 0.3.0
# The sleep action of preStop hooks is enabled by default since 1.30.
kubeVersion: ">=1.30.0-0"
keywords: [rate-limit, throttling, gateway, reverse-proxy, redis]
