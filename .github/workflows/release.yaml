# SPDX-License-Identifier: Apache-2.0
#
# The two halves of `make release`, in separate jobs so that the build never sees a secret.
# docs/how-to/release.md lists what the environment "release" needs.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency: release

jobs:
  check:
    uses: ./.github/workflows/check.yaml

  soak:
    uses: ./.github/workflows/soak.yaml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - run: .ci/container sh -ec '.ci/run install:release; packaging/release'
      - name: The tag is the version of the programs
        run: test -d ".build-release/${GITHUB_REF_NAME#v}"
      - uses: actions/upload-artifact@v4
        with:
          name: files
          path: .build-release/last/
          include-hidden-files: true
          compression-level: 0

  publish:
    needs: [check, soak, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    environment: release
    env:
      SERVER: ${{ vars.RELEASE_SERVER }}
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v4
        with: {name: files, path: .build-release/files}
      - name: Fetch the earlier releases
        env:
          SSH_KEY: ${{ secrets.RELEASE_SSH_KEY }}
          KNOWN_HOSTS: ${{ vars.RELEASE_KNOWN_HOSTS }}
        run: |
          install -D -m 600 /dev/stdin ~/.ssh/id_ed25519 <<<"$SSH_KEY"
          echo "$KNOWN_HOSTS" >~/.ssh/known_hosts
          rsync -rt "${SERVER:?set the variable RELEASE_SERVER}/" public
      - name: Sign
        env:
          GNUPGHOME: ${{ runner.temp }}/keys
          SIGNING_KEY: ${{ secrets.RELEASE_SIGNING_KEY }}
        run: |
          install -D -m 600 /dev/stdin "$GNUPGHOME/secret.asc" <<<"$SIGNING_KEY"
          files=.build-release/${GITHUB_REF_NAME#v}
          mv .build-release/files "$files"
          .ci/container sh -ec ".ci/run install:release
            gpg --batch --import /keys/secret.asc
            packaging/publish public $files"
      - name: Upload
        run: rsync -rt --delay-updates --delete-delay public/ "$SERVER"
