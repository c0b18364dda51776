# SPDX-License-Identifier: Apache-2.0
#
# `make check`, and the build for arm64.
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
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - run: .ci/container make check
      - if: failure()
        run: sudo tar --zstd -cf logs.tar.zst -C .build logs
      - if: failure()
        uses: actions/upload-artifact@v4
        with: {name: logs-check, path: logs.tar.zst}

  # That compiler is older, and rejects some code that the one for amd64 accepts.
  arm64:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - run: .ci/container .ci/run install:release arm64
