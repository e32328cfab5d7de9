# UNTESTED on kind: tools/cluster-test has run only on a node that was set up by hand.
name: Cluster

on:
  push:
    branches: [main]
  pull_request:
    paths:
      - .github/workflows/cluster.yaml
      - Dockerfile
      - docs/guides/*-on-kubernetes.md
      - docs/guides/make-redis-highly-available.md
      - docs/guides/monitor-sluice.md
      - docs/guides/roll-out-a-limit.md
      - docs/guides/rotate-secrets.md
      - helm/**
      - test/support/docs/main-path.ts
      - tools/cluster-test/**
  workflow_dispatch:

permissions:
  contents: read

jobs:
  kind:
    # Not in a container, because kind starts one. The runner has Docker, Go, kind and kubectl.
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 24
      - name: Install Helm 4
        run: |
          GOBIN="$RUNNER_TEMP/bin" go install helm.sh/helm/v4/cmd/helm@v4.2.0
          echo "$RUNNER_TEMP/bin" >> "$GITHUB_PATH"
      - run: npm ci --no-audit --no-fund
      - name: Start a cluster with the image
        run: |
          docker build -t sluice:ci .
          kind create cluster --wait 5m
          kind load docker-image sluice:ci
      - run: npx node tools/cluster-test/main.ts --context kind-kind --image sluice:ci
