// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Logging

package final class GeneralSchema: SectionSchema {
  package let header = SectionHeader(
    "",
    help: "Keys before the first section.")

  package let logLevel: Setting<Logger.Level> = Setting(
    "log_level", .choice(), default: .info, reload: .always,
    help: "The lowest severity that is logged.")

  package let datapath: Setting<Configuration.Datapath> = Setting(
    "datapath", .choice(aliases: [("af_xdp", .engine), ("af_packet", .segments)]),
    default: .automatic, reload: .unless { $0.datapath == .engine || $1.datapath == .engine },
    help: """
      How frames are forwarded. `automatic`: by the kernel fast path, and the rest by the workers. \
      `af_packet` (or `segments`): by the workers, through packet sockets with GSO. `af_xdp` (or \
      `engine`): by the workers, through AF_XDP; this is the default if another key requests XDP. \
      Changing from or to `af_xdp` needs a restart.
      """)
}

package enum PeerAccess: String, CaseIterable, Sendable {
  case off, read, capture
}

package final class APISchema: SectionSchema {
  package let header = SectionHeader(
    "api",
    help: "The HTTP API that `weft` uses.")

  package let socket: Setting<String> = Setting(
    "socket", .socketPath, default: "/run/weft/weft.sock",
    help: "The Unix socket of the API.")

  package let address: Setting<SocketAddress?> = Setting(
    "address",
    .text("an address of loopback with a port like \"127.0.0.1:6784\"") { text in
      let reading: SettingParseResult<SocketAddress> = parseListenAddress(text)
      guard let address = reading.value?.address, address.bits >> 24 != 127 else { return reading }
      return .bad("is not on loopback")
    }, unset: "none",
    help: """
      A TCP address that also serves the whole API, for Weave Net clients. Every local user can \
      then do everything that `weft` can.
      """)

  package let peerAccess: Setting<PeerAccess> = Setting(
    "peer_access", .choice(), default: .read, reload: .always,
    help: """
      What other hosts may ask through a mesh that requires keys or a password. `read`: status, \
      containers with their labels, flows and diagnoses. `capture`: packet captures too. `off`: \
      nothing.
      """)
}

package final class StoreSchema: SectionSchema {
  package let header = SectionHeader(
    "store",
    help: "Persistent state.")

  package let path: Setting<String?> = Setting(
    "path", .filePath,
    unset: "/var/lib/weft/weft.db; with another `api.socket`, that path ending in .db and with "
      + "/run replaced by /var/lib",
    help: """
      The database for state that must survive a crash, such as address allocations. Each daemon \
      needs its own file, on persistent storage.
      """)

  package let owner: Setting<String?> = Setting(
    "owner",
    .text("1 to 128 printable ASCII characters") { text in
      guard 1...128 ~= text.utf8.count else { return .bad("is empty or too long") }
      return text.utf8.allSatisfy { 0x20...0x7E ~= $0 } ? .good(text) : .bad("is not printable")
    },
    unset: "any store is used",
    help: """
      Identifies this host's registration in its cluster; `weft-kube` sets the UID of the Node. A \
      store with another owner is set aside at the start. If its `mesh.name` differs too, the \
      containers are detached.
      """)
}

extension Configuration {
  /// The path of the state database: `store.path`, or a default derived from the API socket's path.
  package var storePath: String {
    if let path = self.store.path { return path }
    let socket: String = self.api.socket
    let path = socket.hasSuffix(".sock") ? String(socket.dropLast(5)) : socket
    for directory in ["/run/", "/var/run/"] where path.hasPrefix(directory) {
      return "/var/lib/\(path.dropFirst(directory.count)).db"
    }
    return "\(path).db"
  }
}

extension SettingValueSyntax<SocketAddress> {
  static func listenAddress(examplePort port: UInt16) -> Self {
    .text(
      "an address of this host with a port like \"192.0.2.1:\(port)\", or \"0.0.0.0:\(port)\"",
      parse: parseListenAddress)
  }
}

func parseListenAddress(_ text: String) -> SettingParseResult<SocketAddress> {
  guard let parsed = SocketAddress(text), parsed.port > 0, parsed.address.bits >> 24 < 224 else {
    return .bad("is not an address with a port")
  }
  return .good(parsed)
}

func loopback(port: UInt16) -> SocketAddress {
  SocketAddress(IPv4Address(bits: 0x7F00_0001), port: port)
}
