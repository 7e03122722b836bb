# Fastpaca Context Store: the sources and Node, on Debian slim; runs as uid 10001 with a read-only root and one volume.
#
#   docker build -t fastpaca .
#   export FASTPACA_API_KEY=$(openssl rand -hex 24)
#   docker run -e FASTPACA_API_KEY -p 4000:4000 -v fastpaca:/data fastpaca    # a complete single node
#   docker run -e FASTPACA_API_KEY --rm -v fastpaca:/data fastpaca --check    # validates the configuration and ends
#   docker exec CONTAINER fastpaca ls                                         # the command line, on this node
#
# To pin the bases by digest as well: --build-arg NODE_IMAGE=node@sha256:… --build-arg BASE_IMAGE=debian@sha256:…
ARG NODE_IMAGE
ARG BASE_IMAGE
# Dependabot reads only FROM lines without arguments. buildah 1.28 skips a stage that only the default of an ARG names.
FROM node:26.15.1-trixie-slim AS default-node
FROM debian:13.7-slim AS default-base

FROM ${NODE_IMAGE:-default-node} AS build
WORKDIR /app
COPY package.json package-lock.json ./
COPY cli/package.json cli/
COPY sdk/package.json sdk/
# The image runs the sources, and builds no package. npm sbom refuses a tree that lacks its devDependencies.
RUN npm pkg delete scripts.prepare \
  && npm ci --omit=dev --no-audit --no-fund \
  && npm pkg delete devDependencies --workspaces --include-workspace-root \
  && npm sbom --sbom-format=cyclonedx --sbom-type=application > sbom.cdx.json
# What a server never reads: types, source maps, C++ sources, binaries of other systems, and three further copies of the
# tokenizer's tables. The native addon has to load here, so that a platform without a binary fails the build, not the start.
RUN find node_modules -type f \( -name '*.map' -o -name '*.d.ts' -o -name '*.d.cts' -o -name '*.d.mts' \) -delete \
  && rm -rf node_modules/classic-level/deps node_modules/js-tiktoken/dist/index.* node_modules/js-tiktoken/dist/ranks/*.cjs \
  && find node_modules/classic-level/prebuilds -mindepth 1 -maxdepth 1 -not -name "linux-$(node -p process.arch)*" -exec rm -rf {} + \
  && node -e "import('classic-level').then(() => undefined)"
COPY LICENSE ./
COPY deploy/healthcheck.ts deploy/
COPY raft raft
COPY archiver archiver
COPY src src
COPY console console
COPY sdk/src sdk/src
COPY cli cli
# A short run fills the compile cache for the user that runs the server (the cache is told apart by uid). A start then takes
# half the time and 30 MB less memory. The root may be read-only, as nothing is added later.
ENV NODE_COMPILE_CACHE=/app/.compile-cache
# The server's threads load their modules just after it answers; hence the last sleep.
# linter ignore=ER0005
RUN install --directory --owner=10001 --group=10001 .compile-cache /tmp/first-run \
  && { FASTPACA_RAFT_DATA_DIR=/tmp/first-run setpriv --reuid=10001 --regid=10001 --clear-groups timeout 600 node src/main.ts & } \
  && until env --unset=NODE_COMPILE_CACHE node deploy/healthcheck.ts; do kill -0 "$!" || exit; sleep 1; done \
  && sleep 2 && kill "$!" && wait "$!" \
  && rm -rf /tmp/first-run \
  && chmod --recursive a+rX .compile-cache

# Only the node binary is taken along: no npm, no compiler, nothing to install more with. restic is for backups.
FROM ${BASE_IMAGE:-default-base}
RUN apt-get update \
  && apt-get install --yes --no-install-recommends ca-certificates libatomic1 restic \
  && rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/log/apt /var/log/dpkg.log \
  && groupadd --system --gid 10001 fastpaca \
  && useradd --system --uid 10001 --gid 10001 --no-create-home --home-dir /data --shell /usr/sbin/nologin fastpaca \
  && install --directory --owner=10001 --group=10001 --mode=0700 /data \
  && ln --symbolic /app/cli/fastpaca.js /usr/local/bin/fastpaca
COPY --from=build /usr/local/bin/node /usr/local/bin/node
COPY --from=build /app /app
COPY deploy/fastpaca-off-site /usr/local/bin/
WORKDIR /app
ENV NODE_ENV=production NODE_COMPILE_CACHE=/app/.compile-cache FASTPACA_RAFT_DATA_DIR=/data
# A published port does not reach loopback. So a container needs credentials, or FASTPACA_OPEN.
ENV FASTPACA_HOST=0.0.0.0
# Large imports need temporary files, and the root may be read-only.
ENV TMPDIR=/data
VOLUME /data
EXPOSE 4000
# By number, so that Kubernetes can tell that it is not root.
USER 10001:10001
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=3s --start-period=60s --retries=3 CMD ["node", "deploy/healthcheck.ts"]
# No shell in between: SIGTERM reaches the server, which hands its leaderships over and ends within 55 s.
ENTRYPOINT ["node", "src/main.ts"]
