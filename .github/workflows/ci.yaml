name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        # If a job takes more than about 15 minutes, split its stage into more shards.
        stage:
          - check
          - redis
          - system 1/2
          - system 2/2
          - serial
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    # The tests install Debian packages as root, and need privileges for network namespaces and firewall rules.
    container:
      image: node:24-bookworm
      options: --privileged --init --shm-size=1g
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      # Debian's Go is too old to build h2spec and Envoy's rate limit service.
      - uses: actions/setup-go@44694675825211faa026b3c33043df3e48a5fa00 # v6.0.0
        with:
          go-version: stable
          cache: false
      # The tests install Redis 8.8, Traefik, actionlint and llama.cpp with micromamba.
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          micromamba-version: 2.7.0-0
          init-shell: none
      - run: .ci/run ${{ matrix.stage }}
