# SPDX-License-Identifier: Apache-2.0
name: Bug report
description: Weft does not do what its manual says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: >-
        Do not report a vulnerability here; SECURITY.md says how. Never paste a token, a password or
        a key.
  - type: textarea
    id: steps
    attributes:
      label: What happened?
      description: The commands that you ran, their output, and what you expected instead.
    validations: {required: true}
  - type: input
    id: version
    attributes:
      label: Version
      description: The output of `weftd --version`.
    validations: {required: true}
  - type: textarea
    id: archive
    attributes:
      label: The archive of `weft bugreport`
      description: >-
        Run `weft bugreport` as root on each host involved, and attach the archives. They have
        versions, configuration, logs and the network setup, but no keys, tokens or packets. Names
        and addresses stay readable, so look through them first. If you cannot share them, paste
        the output of `weft doctor`.
    validations: {required: true}
