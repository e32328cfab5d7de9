name: Release

# A tag, such as v0.3.0, tests and builds everything. It is published when a maintainer approves:
# see tools/release/README.md.
# Started by hand on a branch, this workflow publishes nothing.
on:
  push:
    tags: ['v[0-9]+.[0-9]+.[0-9]+']
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash # stops at the first error, also in a pipe

jobs:
  test:
    uses: ./.github/workflows/ci.yaml

  # The image and the executables contain the newest Node.js 24.
  newest-node:
    strategy:
      fail-fast: false
      matrix:
        command:
          - npm test
          - npm run test:system
          - npm run test:serial
          - npm run test:long -- release
    uses: ./.github/workflows/newest-node.yaml
    with:
      node: 24
      command: ${{ matrix.command }}

  upgrade:
    uses: ./.github/workflows/upgrade.yaml

  build:
    # The tests run third-party code, which could replace an artifact of this job while they run.
    needs: [test, newest-node, upgrade]
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 24
          check-latest: true
          package-manager-cache: false
      - run: npm ci --ignore-scripts
      - name: Build the npm package, the Helm chart and the notes
        if: matrix.runner == 'ubuntu-24.04'
        run: node tools/release/package.ts files
      - name: Build the executable
        run: |
          node tools/release/executable.ts files
          tar -xzf files/sluice-*.tar.gz sluice
          ./sluice --version
      - name: Build the image
        if: runner.os == 'Linux'
        run: |
          docker build --provenance=false --tag "sluice:$RUNNER_ARCH" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
          docker run --rm "sluice:$RUNNER_ARCH" --version
          mkdir images
          docker save "sluice:$RUNNER_ARCH" | gzip > "images/$RUNNER_ARCH.tar.gz"
      # Fails if the tests have left an artifact with this name.
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: ${{ matrix.runner }}
          path: |
            files
            images

  publish:
    needs: [test, build]
    if: github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    environment: release
    permissions:
      attestations: write
      contents: read
      id-token: write
      packages: write
    steps:
      # By name, so that no artifact of the tests is published.
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: ubuntu-24.04
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: ubuntu-24.04-arm
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: macos-15
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 24
          package-manager-cache: false
      - name: Sign in to the container registry
        env:
          TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
      - name: Publish the image and the Helm chart
        id: registry
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          version=${GITHUB_REF_NAME#v}
          for architecture in X64 ARM64; do
            docker load --input "images/$architecture.tar.gz"
            docker tag "sluice:$architecture" "$image:$version-$architecture"
            docker push "$image:$version-$architecture"
          done
          docker buildx imagetools create --tag "$image:$version" --tag "$image:latest" \
            "$image:$version-X64" "$image:$version-ARM64"
          helm push "files/sluice-$version.tgz" "oci://$image/charts" 2>&1 | tee push.log
          {
            echo "image=$image"
            echo "image-digest=$(docker buildx imagetools inspect "$image:$version" --format '{{json .Manifest}}' | jq -r .digest)"
            echo "chart-digest=$(sed -n 's/^Digest: //p' push.log)"
          } >> "$GITHUB_OUTPUT"
      - name: Sign the image
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ steps.registry.outputs.image }}
          subject-digest: ${{ steps.registry.outputs.image-digest }}
          # Admission controllers look for the attestation next to the image.
          push-to-registry: true
          create-storage-record: false # would need another permission
      - name: Sign the Helm chart
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ steps.registry.outputs.image }}/charts/sluice
          subject-digest: ${{ steps.registry.outputs.chart-digest }}
      - name: Sign the files
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-path: files/*
      # Last, because it cannot be repeated. Without a token, npm trusts this workflow if the package says so.
      - name: Submit the npm package
        env:
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}
        run: |
          if [ -n "$NPM_TOKEN" ]; then npm config set //registry.npmjs.org/:_authToken "$NPM_TOKEN"; fi
          npx --yes npm@11.19.1 stage publish ./files/sluice-gateway-*.tgz --access public --provenance

  release:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      # By name, so that no artifact of the tests is published.
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: ubuntu-24.04
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: ubuntu-24.04-arm
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: macos-15
      - name: Publish the release on GitHub
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
        run: |
          mv files/notes.md .
          (cd files && sha256sum -- * > ../SHA256SUMS)
          gh release create "$GITHUB_REF_NAME" files/* SHA256SUMS --verify-tag --notes-file notes.md
