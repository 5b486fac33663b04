# docker build -f packaging/Dockerfile -t ferrokit-server .
# docker run -p 6379:6379 -v ferrokit:/data -e FERROKIT_REQUIREPASS=secret ferrokit-server
#
# docker build -f packaging/Dockerfile --build-arg PROGRAM=ferrokit-node -t ferrokit-node .
# docker run -p 7420:7420 -v ferrokit-node:/data -v "$PWD/tokens:/run/tokens:ro" ferrokit-node --token-file /run/tokens
# The node runs as the user ferrokit, which must be able to read that file.
#
# docker build -f packaging/Dockerfile --build-arg PROGRAM=ferrokit-operator -t ferrokit-operator .
ARG PROGRAM=ferrokit-server

FROM rust:1.100-bookworm AS build
ARG PROGRAM
WORKDIR /source
COPY . .
RUN case "$PROGRAM" in \
      ferrokit-server) set -- --features object-store ;; \
      ferrokit-node) set -- --features ferrokit-engines/object-store ;; \
      ferrokit-operator) set -- --manifest-path operator/Cargo.toml ;; \
    esac && cargo build --profile dist --locked --target-dir target -p "$PROGRAM" "$@"

FROM debian:bookworm-slim AS base
ARG PROGRAM
RUN useradd --system --home-dir /data --create-home ferrokit
# Object storage needs the public authorities.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /source/target/dist/$PROGRAM /usr/bin/$PROGRAM
USER ferrokit
VOLUME /data

FROM base AS ferrokit-server
# The Helm chart's probe and jobs of a cluster need redis-cli.
USER root
RUN apt-get update && apt-get install --yes --no-install-recommends redis-tools && rm -r /var/lib/apt/lists/*
USER ferrokit
# Other machines than the container are refused until FERROKIT_REQUIREPASS is set.
ENV FERROKIT_BIND="* -::*" FERROKIT_DIR=/data FERROKIT_ENGINE=hybridlog:./db
EXPOSE 6379
ENTRYPOINT ["ferrokit-server"]

FROM base AS ferrokit-node
WORKDIR /data
# At this address the node starts only with tokens or TLS.
ENV FERROKIT_NODE_LISTEN=0.0.0.0:7420
EXPOSE 7420
ENTRYPOINT ["ferrokit-node"]

FROM base AS ferrokit-operator
ENTRYPOINT ["ferrokit-operator"]

FROM $PROGRAM
