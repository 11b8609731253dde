# Builds all prebuilt forms for a tag such as v1.2.3, and attaches them to the release of that tag.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      - name: Compare the tag with the version
        run: |
          if ! grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml; then
            echo "::error::Cargo.toml has another version than the tag $GITHUB_REF_NAME"
            exit 1
          fi

      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version

      # qemu-user-static lets Docker run the steps of the arm64 image.
      - name: Install the tools
        run: |
          sudo apt-get update
          sudo apt-get install -y --no-install-recommends binutils-multiarch qemu-user-static rpm
          sudo systemctl restart systemd-binfmt
          rustup toolchain install 1.100.1 --profile minimal --target aarch64-unknown-linux-gnu
          rustup default 1.100.1
          python3 -m venv "$RUNNER_TEMP/tools"
          "$RUNNER_TEMP/tools/bin/pip" install cargo-zigbuild==0.24.1 ziglang==0.15.2 wheel
          echo "$RUNNER_TEMP/tools/bin" >>"$GITHUB_PATH"

      - name: Build
        run: deploy/package/build --forms all

      - name: Start a node from the wheel
        run: |
          pip install --no-index target/packages/*_x86_64.whl
          highwater dev --nodes 1 --dir "$RUNNER_TEMP/cluster" --detach
          highwater topic create orders
          highwater dev stop --dir "$RUNNER_TEMP/cluster"

      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/packages/
          if-no-files-found: error

  # Only this job may write to the repository, and it runs no code of the dependencies.
  attach:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages

      - name: Attach the files
        run: |
          sha256sum --check SHA256SUMS
          gh release view "$GITHUB_REF_NAME" >/dev/null ||
            gh release create "$GITHUB_REF_NAME" --verify-tag --title "Highwater ${GITHUB_REF_NAME#v}" \
              --notes "CHANGELOG.md lists the changes, and docs/start/install.md says how to install these files."
          gh release upload "$GITHUB_REF_NAME" --clobber ./*
