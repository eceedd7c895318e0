# Publishes the tag vVERSION: docs/dev/release.md.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  # Each architecture is built natively, because the glibc for cross-compilation gets no security updates.
  build:
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag has the workspace's version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Install the toolchains, and update glibc
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          rustup default "$version"
          sudo apt-get update
          sudo apt-get install --yes libc6-dev
          python3 -m venv "$RUNNER_TEMP/zig"
          "$RUNNER_TEMP/zig/bin/pip" install cargo-zigbuild
          echo "$RUNNER_TEMP/zig/bin" >>"$GITHUB_PATH"
      - run: cargo xtask dist --arch ${{ matrix.arch }}
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.arch }}
          path: |
            target/dist/*${{ matrix.arch }}.*
            target/dist/*.tgz
          if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # One after the other, because both have the chart.
      - uses: actions/download-artifact@v7
        with: {name: arm64, path: dist}
      - uses: actions/download-artifact@v7
        with: {name: amd64, path: dist}
      - name: Install Rust
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          rustup default "$version"
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          cargo xtask publish --dist dist --registry "ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" --github "$GITHUB_REPOSITORY"
