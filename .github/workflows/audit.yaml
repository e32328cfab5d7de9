name: Audit

# Users cannot audit what the npm package, the image and the executable have in their bundles.
# This is not a part of CI, because a new advisory must not block unrelated changes.
on:
  schedule:
    - cron: '43 5 * * *'
  pull_request:
    paths: [package.json, package-lock.json, .github/workflows/audit.yaml]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 24
      # --include replaces the `include` of .npmrc, which would override --omit.
      - name: Audit the packages that Sluice ships
        run: npm audit --omit=dev --include=prod
      - name: Audit the development tools for severe vulnerabilities
        if: ${{ !cancelled() }}
        run: npm audit --audit-level=high
