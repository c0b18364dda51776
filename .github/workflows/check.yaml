# SPDX-License-Identifier: Apache-2.0
#
# The steps of `make check`, side by side from one build, and the build for arm64.
name: check

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:

permissions:
  contents: read

concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - run: .ci/container .ci/run install:lint format bpf

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - run: .ci/container .ci/run install compile
      # An artifact by itself would lose modes and links.
      - run: sudo tar --zstd -cf build.tar.zst .build .build-quick
      - uses: actions/upload-artifact@v4
        with: {name: build, path: build.tar.zst, compression-level: 0, retention-days: 1}

  # That compiler is older, and rejects some code that the one for amd64 accepts.
  arm64:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - run: .ci/container .ci/run install:release arm64

  test:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        step: [test, clients, bench, demo]
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v4
        with: {name: build}
      - run: sudo tar -xf build.tar.zst && rm build.tar.zst
      - run: .ci/container .ci/run install build ${{ matrix.step }}
        env: {WEFT_PREBUILT: "1"}
      - if: failure()
        run: sudo tar --zstd -cf logs.tar.zst -C .build logs
      - if: failure()
        uses: actions/upload-artifact@v4
        with: {name: "logs-${{ matrix.step }}", path: logs.tar.zst}
