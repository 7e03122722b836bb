# Postgres and SeaweedFS for the test of the deployment. The context is a folder with the program weed.
ARG BASE_IMAGE=debian:trixie-slim
FROM ${BASE_IMAGE}
# Postgres runs without its JIT compiler, which is half of the image.
RUN apt-get update \
  && apt-get install --yes --no-install-recommends postgresql \
  && ln --symbolic /usr/lib/postgresql/*/bin/initdb /usr/lib/postgresql/*/bin/postgres /usr/local/bin/ \
  && rm -rf /var/lib/apt/lists/* /var/lib/postgresql/* /usr/lib/*/libLLVM* /usr/lib/*/libz3* /usr/lib/postgresql/*/lib/llvmjit*
COPY weed /usr/local/bin/
USER 65534:65534
