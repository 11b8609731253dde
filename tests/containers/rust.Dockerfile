# Stands in for the official Rust image, with this machine's toolchain and crates. It has no tool that the official
# image lacks.
FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev make python3
ADD toolchain.tar /usr/local/
ADD registry.tar /usr/local/cargo/
ENV CARGO_HOME=/usr/local/cargo CARGO_NET_OFFLINE=true
