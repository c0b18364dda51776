# SPDX-License-Identifier: Apache-2.0
#
# A job for each run of the soak. The nightly jobs search with new seeds.
name: soak

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  runs:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - id: list
        shell: bash
        run: |
          names=$(awk '$1 == "run" { print $2 }' Tests/list | jq -cnR '[inputs] | unique')
          echo "names=$names" >>"$GITHUB_OUTPUT"

  soak:
    needs: runs
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    strategy:
      fail-fast: false
      matrix:
        run: ${{ fromJSON(needs.runs.outputs.names) }}
    steps:
      # The last release is built from the history.
      - uses: actions/checkout@v4
        with: {fetch-depth: 0, persist-credentials: false}
      - name: Take micromamba from its image
        run: |
          mkdir .build-tools
          docker cp "$(docker create mambaorg/micromamba:2):/usr/bin/micromamba" .build-tools
      - run: .ci/container make "$TARGET" RUNS=${{ matrix.run }}
        env:
          TARGET: ${{ github.event_name == 'schedule' && 'search' || 'soak' }}
          WEFT_MICROMAMBA: /weft/.build-tools/micromamba
      - if: failure()
        run: sudo tar --zstd --ignore-failed-read -cf logs.tar.zst .build/logs .build-fuzz/findings
      - if: failure()
        uses: actions/upload-artifact@v4
        with: {name: "logs-${{ matrix.run }}", path: logs.tar.zst}
