# Highwater's image: the binary on a slim Debian, without root and without an init (the broker handles SIGTERM itself).
# BINARY_STAGE=prebuilt takes target/release/highwater as it is instead of building here (CI does; BuildKit skips the
# unused stage, so the Rust image is not pulled then).
ARG BINARY_STAGE=build

FROM rust:1.95-bookworm AS build
WORKDIR /src
COPY Cargo.toml Cargo.lock build.rs ./
COPY .cargo .cargo
COPY proto proto
COPY src src
COPY benches benches
COPY tests/main.rs tests/
# Members of the workspace: cargo wants to see them, and builds nothing of them.
COPY chaos chaos
COPY fuzz fuzz
RUN cargo build --release --locked --bin highwater && cp target/release/highwater /highwater

FROM debian:bookworm-slim AS prebuilt
COPY target/release/highwater /highwater

FROM ${BINARY_STAGE} AS binary

FROM debian:bookworm-slim
RUN groupadd --gid 10001 highwater \
 && useradd --uid 10001 --gid highwater --home-dir /var/lib/highwater --shell /usr/sbin/nologin highwater \
 && mkdir -p /var/lib/highwater && chown highwater:highwater /var/lib/highwater
COPY --from=binary /highwater /usr/local/bin/highwater
USER highwater
VOLUME /var/lib/highwater
ENV HIGHWATER_DATA_DIR=/var/lib/highwater
# Kafka clients, nodes among themselves, operators, follower fetches
EXPOSE 9092 9093 9094 9095
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/highwater"]
CMD ["serve"]
