// SPDX-License-Identifier: Apache-2.0

package import Inet
import Logging

package final class MetricsSchema: SectionSchema {
  package let header = SectionHeader(
    "metrics", .featureSwitch,
    help: "This section, even if empty, serves metrics and status over TCP.")

  package let address: Setting<SocketAddress> = Setting(
    "address", .listenAddress(examplePort: 6782), default: loopback(port: 6782),
    help: "The listen address. Every client can see container names and addresses.")

  package let peerCountMax: Setting<Int?> = Setting(
    "peer_limit", .integer(0...4096), unset: "no limit", reload: .always,
    help: """
      The most peers that have series of their own, which are 9 for each. Peers without a direct \
      path come first.
      """)
}

package final class FlowsSchema: SectionSchema {
  package let header = SectionHeader(
    "flows",
    help: "Recording of this host's connections, as shown by `weft flows`.")

  package let isEnabled: Setting<Bool> = Setting(
    "enabled", .flag, default: false, reload: .always,
    help: """
      Records flows continuously. Otherwise flows are recorded for an hour after `weft flows`, and \
      while a policy is in report-only mode.
      """)

  package let file: Setting<String?> = Setting(
    "file", .filePath, unset: "none", reload: .always,
    help: """
      A file that receives one JSON line per record; implies continuous recording. Under systemd \
      the file must be in /var/log/weft.
      """)

  package let fileMebibytes: Setting<Int> = Setting(
    "file_mib", .integer(1...65_536, unit: "MiB"), default: 64, reload: .always,
    help: "The size at which the file is rotated to FILE.1, and FILE.1 to FILE.2.")

  package let keptFileCount: Setting<Int> = Setting(
    "files_kept", .integer(1...100), default: 3, reload: .always,
    help: "The number of rotated files to keep.")
}

package final class UISchema: SectionSchema {
  package let header = SectionHeader(
    "ui", .featureSwitch,
    help: "This section, even if empty, enables the live web page; `weft ui` prints its URL.")

  package let address: Setting<SocketAddress> = Setting(
    "address", .listenAddress(examplePort: 6785), default: loopback(port: 6785),
    help: """
      The listen address, for unencrypted HTTP. Clients with the token can see container names and \
      connections.
      """)
}
