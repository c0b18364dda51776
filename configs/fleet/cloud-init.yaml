#cloud-config
# SPDX-License-Identifier: Apache-2.0
#
# User data for a machine that joins at its first boot. Replace TOKEN, and RELEASE_URL or its line
# if the image has Weft. See docs/guide/13-fleet.md.
write_files:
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
  - path: /etc/weft/weft.d/db-policy.yaml
    content: |
      apiVersion: networking.k8s.io/v1
      kind: NetworkPolicy
      metadata: {name: db}
      spec:
        podSelector: {matchLabels: {app: db}}
        ingress:
          - from:
              - podSelector: {matchLabels: {app: web}}
            ports: [{port: 5432}]
  - path: /etc/weft/weft.d/db.toml
    content: |
      [[service]]
      name = "db"
      port = "5432"
      replica = "app=db"
  - path: /etc/weft/weft.d/web.toml
    content: |
      [[service]]
      name = "web"
      port = "80:80"
      replica = "app=web"
runcmd:
  - curl -fsSL RELEASE_URL/install.sh | sh
  - systemctl enable --now weft
  - weft wait --timeout 300
