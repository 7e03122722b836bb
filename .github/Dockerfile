# Machine of the workflows' tests. It is a Dockerfile because Dependabot does not read a job's `container`.
FROM mambaorg/micromamba:2.3.2 AS micromamba

FROM node:24-bookworm
COPY --from=micromamba /bin/micromamba /usr/local/bin/micromamba
