name: Newest Node.js

# Runs tests with the newest release of a major version of Node.js, instead of the version that
# tools/node/package.json pins. The workflows Nightly and Release call this one.
on:
  workflow_call:
    inputs:
      node:
        description: The major version of Node.js.
        type: number
        required: true
      command:
        description: The command that runs the tests. It must not run `npm ci`, as `.ci/run` does.
        type: string
        required: true

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The tests install Debian packages as root, and need privileges for network namespaces and
    # firewall rules.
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
      # The tests install packages of conda-forge with micromamba.
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          micromamba-version: 2.7.0-0
          init-shell: none
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        id: node
        with:
          node-version: ${{ inputs.node }}
          check-latest: true
          package-manager-cache: false
      - run: npm ci --no-audit --no-fund
      # `npm run` prefers the programs in node_modules/.bin to those on the PATH.
      - name: Replace the pinned Node.js
        run: ln -sf "$(command -v node)" node_modules/.bin/node
      - name: Run the tests
        env:
          COMMAND: ${{ inputs.command }}
        run: sh -c "$COMMAND"
      # This step comes last, so that it also notices if the tests have restored the pinned version.
      - name: Check which Node.js ran the tests
        if: ${{ !cancelled() }}
        env:
          EXPECTED: ${{ steps.node.outputs.node-version }}
        run: |
          actual=$(npm run --silent env -- node --version)
          echo "The tests ran with Node.js $actual, and the newest release is $EXPECTED."
          test "$actual" = "$EXPECTED"
