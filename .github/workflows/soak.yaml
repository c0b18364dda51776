# SPDX-License-Identifier: Apache-2.0
name: soak

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      # The last release is built from the history.
      - uses: actions/checkout@v4
        with: {fetch-depth: 0, persist-credentials: false}
      - name: Take Traefik from its image
        run: |
          mkdir .build-tools
          docker cp "$(docker create traefik:v3.7):/usr/local/bin/traefik" .build-tools
      - run: .ci/container make soak
        env: {WEFT_TRAEFIK: /weft/.build-tools/traefik}
      - if: failure()
        run: sudo tar --zstd --ignore-failed-read -cf logs.tar.zst .build/logs .build-fuzz/findings
      - if: failure()
        uses: actions/upload-artifact@v4
        with: {name: logs-soak, path: logs.tar.zst}
