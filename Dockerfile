# The image of the gateway: one bundle and Node on a base without shell or package manager.
#
#   docker build -t sluice:0.3.0 .
#   docker run --rm --read-only -p 8080:8080 -v "$PWD/sluice.yaml:/etc/sluice/sluice.yaml:ro" sluice:0.3.0
#
# Node is the newest release of version 24, with all security fixes. The base has only what it links to.
ARG NODE_IMAGE=docker.io/library/node:24-trixie-slim
ARG BASE_IMAGE=gcr.io/distroless/cc-debian13:nonroot

# Builds skip these two stages. They repeat the default images for Dependabot, which ignores ARG.
FROM docker.io/library/node:24-trixie-slim AS watched-node
FROM gcr.io/distroless/cc-debian13:nonroot AS watched-base

FROM ${NODE_IMAGE} AS build
ARG NODE=/usr/local/bin/node
WORKDIR /build
COPY package.json package-lock.json ./
COPY tools/node/package.json ./tools/node/
RUN npm ci --ignore-scripts --no-audit --no-fund
COPY tools/build.ts ./tools/
COPY lua ./lua
COPY src ./src
# The library for applications is not part of the image. The first line of main.js names env, which the base does not have.
RUN "$NODE" tools/build.ts \
 && find "${NODE%/bin/node}" -maxdepth 1 -name LICENSE -exec cat {} + >> dist/THIRD-PARTY-LICENSES \
 && cp -p "$NODE" node \
 && rm dist/index.* \
 && sed -i '1s|.*|#!/usr/local/bin/node|' dist/main.js \
 && chmod 755 dist/main.js \
 && mkdir bin envoy state \
 && ln -s ../lib/sluice/dist/main.js bin/sluice \
 && ln -s /usr/local/lib/sluice/dist/main.js envoy/ratelimit

FROM ${BASE_IMAGE}
LABEL org.opencontainers.image.title="sluice" \
      org.opencontainers.image.description="An HTTP reverse proxy that enforces one exact rate limit across all of its instances." \
      org.opencontainers.image.licenses="Apache-2.0"
# What changes least comes first, so that a new version shares these layers with the last.
COPY --from=build /build/node /usr/local/bin/node
COPY package.json LICENSE /usr/local/lib/sluice/
COPY --from=build /build/dist /usr/local/lib/sluice/dist
COPY --from=build /build/bin/ /usr/local/bin/
# Where deployments of envoyproxy/ratelimit expect it.
COPY --from=build /build/envoy/ /bin/
# The default of the setting `data`. A new volume takes its owner from this directory.
COPY --from=build --chown=65532:65532 /build/state /var/lib/sluice
ENV STATE_DIRECTORY=/var/lib/sluice
VOLUME /var/lib/sluice
# Node alone gives its heap 256 MiB even in a smaller container. The other half is for buffers and Node itself.
ENV NODE_OPTIONS=--max-old-space-size-percentage=50
# Log collectors read the output of a container even if it has a terminal.
ENV SLUICE_LOG_FORMAT=json
WORKDIR /etc/sluice
# By number, so that a platform can see that it is not root.
USER 65532:65532
# 9090 replaces the admin port, 9088, if /bin/ratelimit runs with USE_PROMETHEUS.
EXPOSE 8080 8081 9088 9090 7946/tcp 7946/udp
STOPSIGNAL SIGTERM
# The start period covers the warm-up and the default startupTimeout of 30 seconds.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 CMD ["sluice", "healthcheck"]
ENTRYPOINT ["sluice"]
CMD ["run", "--config", "/etc/sluice/sluice.yaml"]
