# UNTESTED: neither this workflow nor its script has run against a real Grafana yet.
# See "Grafana dashboards" in helm/README.md.
name: Grafana

on:
  push:
    branches: [main]
  pull_request:
    paths:
      - .github/workflows/grafana.yaml
      - helm/sluice/dashboards/**
      - src/telemetry/**
      - tools/dashboards/**
      - tools/demo/**
  workflow_dispatch:

permissions:
  contents: read

jobs:
  dashboards:
    # Not in a container, because the check starts one. The runner has Docker and Chromium.
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 24
      - name: Install the servers of the demo
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends \
            etcd-client etcd-server prometheus redis-server
      - run: npm ci --no-audit --no-fund
      - name: Open the dashboards in Grafana
        run: npx node tools/demo/check-in-grafana.ts
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        if: ${{ !cancelled() }}
        with:
          name: grafana-screenshots
          path: build/grafana
