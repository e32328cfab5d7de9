name: Upgrade

# The workflows Nightly and Release call this one.
on:
  workflow_call:

permissions:
  contents: read

jobs:
  upgrade:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    # The test installs Redis as root.
    container:
      image: node:24-bookworm
      options: --init
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          # Fetches all commits and tags.
          fetch-depth: 0
          persist-credentials: false
      - name: Find the previous release
        id: previous
        # The checkout belongs to another user than the one in the container. --no-contains leaves
        # out the tag that is being released.
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          tag=$(git for-each-ref --merged HEAD --no-contains HEAD --sort=-version:refname \
            --count=1 --format='%(refname:lstrip=2)' 'refs/tags/v[0-9]*')
          # Version 0.2.0 has no tag.
          tag=${tag:-62ab0cc77}
          echo "Previous release: $tag"
          echo "tag=$tag" >> "$GITHUB_OUTPUT"
      - name: Upgrade from the previous release, and roll back
        env:
          TAG: ${{ steps.previous.outputs.tag }}
        run: |
          npm ci --no-audit --no-fund
          npx node tools/upgrade-test/main.ts "$TAG"
