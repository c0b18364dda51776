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
  shards:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - id: list
        shell: bash
        run: |
          names=$(python3 -B .ci/test --list soak |
            jq -cnR '[inputs | split(" ")[0]] | unique')
          echo "names=$names" >>"$GITHUB_OUTPUT"

  soak:
    needs: shards
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    strategy:
      fail-fast: false
      matrix:
        shard: ${{ fromJSON(needs.shards.outputs.names) }}
    steps:
      # The last release is built from the history.
      - uses: actions/checkout@v4
        with: {fetch-depth: 0, persist-credentials: false}
      - name: Take micromamba from its image
        run: |
          mkdir .build-tools
          docker cp "$(docker create mambaorg/micromamba:2):/usr/bin/micromamba" .build-tools
      - run: .ci/container make soak SHARDS=${{ matrix.shard }}
        env: {WEFT_MICROMAMBA: /weft/.build-tools/micromamba}
      - if: failure()
        run: sudo tar --zstd --ignore-failed-read -cf logs.tar.zst .build/logs .build-fuzz/findings
      - if: failure()
        uses: actions/upload-artifact@v4
        with: {name: "logs-${{ matrix.shard }}", path: logs.tar.zst}
