#cloud-config
# SPDX-License-Identifier: Apache-2.0
#
# User data for a machine that joins at its first boot, with the weft.d that the repository has
# then. Replace TOKEN, ARCHIVE_URL, and RELEASE_URL or its line if the image has Weft.
# See docs/guide/13-fleet.md.
write_files:
  - path: /etc/weft/weft.d/not-fetched.toml
    content: This invalid file keeps Weft from starting until /etc/weft/fetch-files has succeeded.
  - path: /etc/weft/token
    permissions: "0600"
    content: TOKEN
  - path: /etc/weft/weft.toml
    content: |
      [mesh]
      token_file = "/etc/weft/token"
      [underlay]
      interface = "auto"
      [attachments]
      on_stop = "keep"
      [firewall]
      keep_source = true
      [docker]
  # Options of curl. In a file, they appear in no process list and no log.
  - path: /etc/weft/repository.curlrc
    permissions: "0600"
    content: |
      # A .tar.gz of the repository, as https://api.github.com/repos/OWNER/NAME/tarball/main.
      url = "ARCHIVE_URL"
      # For a private repository:
      # header = "Authorization: Bearer READ_ONLY_KEY"
  - path: /etc/weft/fetch-files
    permissions: "0700"
    content: |
      #!/bin/sh
      set -eu
      folder=weft.d # its path in the repository
      work=$(mktemp -d)
      trap 'rm -rf "$work"' EXIT
      cd "$work"
      curl --config /etc/weft/repository.curlrc --proto =https -fsSL -o archive \
        --max-time 60 --retry 8 --retry-connrefused
      mkdir repository files
      tar -xzf archive -C repository --strip-components=1
      cp -RL "repository/$folder/." files/weft.d
      cp /etc/weft/weft.toml files
      weft check files
      find /etc/weft/weft.d -mindepth 1 ! -name not-fetched.toml -delete
      cp -R --no-preserve=mode files/weft.d /etc/weft
      sync -f /etc/weft
      rm -f /etc/weft/weft.d/not-fetched.toml
runcmd:
  - set -e
  - curl -fsSL RELEASE_URL/install.sh | sh
  # On some systems, an image's enabled unit starts before write_files. Its files must not return.
  - systemctl stop weft
  - rm -f /var/lib/weft/last-valid.json
  - /etc/weft/fetch-files
  - systemctl enable --now weft
  - weft wait --timeout 300
