# Machine of the workflows' tests. It is a Dockerfile because Dependabot does not read a job's `container`.
FROM mambaorg/micromamba:2.9.0 AS micromamba
FROM python:3.15-bookworm AS python
FROM golang:1.27-bookworm AS go
FROM maven:3.10-eclipse-temurin-25 AS java

FROM node:26-bookworm
COPY --from=micromamba /bin/micromamba /usr/local/bin/micromamba
COPY --from=python /usr/local /usr/local
COPY --from=go /usr/local/go /usr/local/go
COPY --from=java /opt/java/openjdk /opt/java/openjdk
COPY --from=java /usr/share/maven /usr/share/maven
ENV PATH=/usr/local/go/bin:/opt/java/openjdk/bin:/usr/share/maven/bin:$PATH
RUN ldconfig
