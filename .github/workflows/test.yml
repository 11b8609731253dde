# Runs the README's commands for each change: the tests, and the start of three containers.
name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

defaults:
  run:
    shell: bash

jobs:
  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      - uses: actions/setup-go@v5
        with:
          go-version-file: docs/examples/go/go.mod
          cache: false

      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version

      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: "25"

      - uses: actions/setup-node@v4
        with:
          node-version-file: tests/clients/node/package.json

      # The runner has Maven.
      - name: Install Rust and the clients
        run: |
          rustup toolchain install 1.100.1 --profile minimal
          rustup default 1.100.1
          sudo apt-get update
          sudo apt-get install -y --no-install-recommends kcat
          pip install kafka-python python-snappy lz4 zstandard 'confluent-kafka>=2.16' pytest wheel

      # Some tests and Chromium's sandbox need user namespaces, which Ubuntu restricts.
      - name: Allow user namespaces
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0

      # With CI set, a test fails if it lacks root or a tool. Without it, the last lines list the skipped tests.
      - name: Test
        run: env -u CI cargo test --locked

  containers:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      COMPOSE_FILE: deploy/docker-compose.yml
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      - name: Build the image, and wait for three healthy nodes
        run: docker compose up -d --build --wait

      - name: Print the nodes' logs
        if: failure()
        run: docker compose logs --tail 100
