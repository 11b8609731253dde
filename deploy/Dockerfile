# Highwater's image: the binary on a slim Debian, without root and without an init (the broker handles SIGTERM itself).
# It also has the paths and scripts on which compose files and Testcontainers rely in Kafka's images.
#
# Docker 20.10 does not use BuildKit by default. Its builder runs unused stages too, and lacks --chmod and --mount.

# BINARY_STAGE=prebuilt takes highwater and THIRD-PARTY-LICENSES from target/release instead of building them here.
ARG BINARY_STAGE=build
# deploy/package/build names the Debian of another processor here.
ARG BASE_IMAGE=debian:bookworm-slim

FROM rust:1.100-bookworm AS build
WORKDIR /src
COPY Cargo.toml Cargo.lock ./
COPY .cargo .cargo
COPY proto proto
COPY src src
# Cargo reads every member and target of the workspace, but builds nothing in these directories.
COPY benches benches
COPY chaos chaos
COPY fuzz fuzz
COPY tests tests
ARG BINARY_STAGE
# jemalloc fixes the largest page size when it is built, and arm64 kernels have pages of up to 64 KiB.
RUN if [ "$BINARY_STAGE" = prebuilt ]; then exit; fi \
 && if [ "$(uname -m)" = aarch64 ]; then export JEMALLOC_SYS_WITH_LG_PAGE=16; fi \
 && cargo build --release --locked --bin highwater && strip -o /highwater target/release/highwater && rm -r target
COPY deploy/package/licenses.py deploy/package/
RUN [ "$BINARY_STAGE" = prebuilt ] || python3 deploy/package/licenses.py "$(uname -m)" >/THIRD-PARTY-LICENSES

FROM ${BASE_IMAGE} AS prebuilt
# The brackets make patterns, which may match nothing as long as COPY finds one other file.
COPY LICENSE target/release/highwate[r] target/release/THIRD-PARTY-LICENSE[S] /

FROM ${BINARY_STAGE} AS binary
COPY LICENSE /
# COPY keeps the modes of the clone, where a strict umask lets only the owner read.
RUN chmod 755 /highwater && chmod 644 /LICENSE /THIRD-PARTY-LICENSES

FROM ${BASE_IMAGE}
# Health checks use nc. The certificates are for the issuers of OAuth tokens.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates netcat-openbsd \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb
COPY deploy/image /usr/local/lib/highwater
RUN chmod -R 755 /usr/local/lib/highwater && /usr/local/lib/highwater/lay-out
COPY --from=binary /highwater /usr/local/bin/highwater
COPY --from=binary /LICENSE /THIRD-PARTY-LICENSES /usr/share/doc/highwater/
# A number, so that Kubernetes can verify runAsNonRoot.
USER 10001
# The second path is where compose files for cp-kafka expect a volume.
VOLUME /var/lib/highwater /var/lib/kafka/data
ENV HIGHWATER_DATA_DIR=/var/lib/highwater
# Kafka clients, nodes among themselves, operators and the console, follower fetches, the schema registry
EXPOSE 9092 9093 9094 9095 8081
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/lib/highwater/entrypoint"]
CMD ["serve"]
