// SPDX-License-Identifier: Apache-2.0

package import Inet
package import MeshAPI
package import Sealing
import TOML

package final class MeshSchema: SectionSchema {
  package let header = SectionHeader(
    "mesh", .featureSwitch, feature: "mesh",
    help: """
      This section, even if empty, makes the host a peer in a mesh that uses the Weave Net \
      protocol.
      """)

  package let name: Setting<PeerName?> = Setting(
    "name",
    .text("six octets like \"02:00:00:00:00:0a\", not all zero") { text in
      guard let name = PeerName(text) else { return .bad("is not a peer's name") }
      return name == .unknown ? .bad("is reserved for unknown peers") : .good(name)
    }, unset: "derived from the host",
    help: "This host's peer name, which must be unique in the mesh and stable across restarts.")

  package let nickname: Setting<String> = Setting(
    "nickname",
    .text("text of 1 to 64 bytes without control characters") { text in
      if text.isEmpty { return .bad("is empty") }
      if text.utf8.count > 64 { return .bad("is \(text.utf8.count) bytes long") }
      let isPlain = text.unicodeScalars.allSatisfy { $0.properties.generalCategory != .control }
      return isPlain ? .good(text) : .bad("contains a control character")
    }, default: "", shownAs: "the host's name",
    help: "The name shown for this host in the status of every peer.")

  package let port: Setting<UInt16> = Setting(
    "port", .integer(1...65534), default: 6783,
    help: """
      The TCP and UDP port to listen on, and the default port of `peers`. VXLAN from peers arrives \
      on the next higher UDP port.
      """)

  package let listenAddress: Setting<UnderlayAddress> = Setting(
    "listen",
    .ipAddress("an address of this host like \"192.0.2.1\" or \"2001:db8::1\", or \"0.0.0.0\"") {
      $0.isAny || $0.isUnicast || $0.isLoopback ? nil : "\($0) is not a unicast address"
    }, default: .any,
    help: """
      The address to listen on; 0.0.0.0 means all. A host with IPv4 and no password accepts IPv6 \
      peers only with "::", or if the file has another IPv6 address.
      """)

  package let addresses: Setting<[PeerTarget]> = Setting(
    "addresses",
    .list(
      "a list of at most 4 IP addresses, each with its port if that is not mesh.port, like "
        + "[\"203.0.113.7\", \"198.51.100.1:16783\"]", atMost: 4
    ) { text in
      guard let target = PeerTarget(text), UnderlayAddress(target.host)?.isUnicast == true else {
        return .bad("is not a unicast IP address or address:port")
      }
      return .good(target)
    }, default: [],
    help: """
      Further addresses at which peers can reach this host: the public address of a cloud's 1:1 \
      NAT, a router's forwarded port, or an address on a private network.
      """)

  package let peers: Setting<[PeerTarget]> = Setting(
    "peers",
    .list(
      "a list of hosts' names or addresses, each with its port if that is another "
        + "than ours, like [\"host-b\", \"192.0.2.2:6783\", \"[2001:db8::2]:6783\"]"
    ) { .parsed(PeerTarget($0), or: "is not a peer's host or host:port") },
    default: [], reload: .always,
    help: """
      The peers to connect to; further peers are discovered through them. Failed connections are \
      retried indefinitely.
      """)

  package let passwordFile: Setting<String?> = Setting(
    "password_file",
    .text(
      "the absolute path of a file of 1 to \(MeshPassword.lengthMax) bytes that only its "
        + "owner may read"
    ) { parsePath($0) },
    unset: "the environment, or no encryption", reload: .unless(togglesEncryption),
    help: """
      The file with the password that all peers share, read at start and on each reload. A \
      password encrypts traffic between peers and excludes hosts without it. If the key is unset, \
      WEFT_PASSWORD or WEAVE_PASSWORD is used. Turning encryption on or off needs a restart.
      """)

  package let acceptedPasswordFiles: Setting<[String]> = Setting(
    "accepted_password_files",
    .list(
      "a list of at most 3 absolute paths of files like "
        + "password_file, with passwords that are not our own", atMost: 3
    ) { parsePath($0) }, default: [], reload: .unless(togglesEncryption),
    help: """
      Files with additional passwords to accept from peers while the password is changed host by \
      host. Read together with `password_file`.
      """)

  package let keysDirectory: Setting<String?> = Setting(
    "keys_directory",
    .text("the absolute path of a directory") {
      parsePath($0.hasSuffix("/") ? String($0.dropLast()) : $0)
    },
    unset: "\(KeyFiles.defaultDirectory) with `token_file`, otherwise no keys",
    reload: .unless(changesKeys),
    help: """
      The directory with this host's key and the cluster's membership records; set by `weft init` \
      and `weft join`. With keys, traffic is encrypted and only members can connect. A reload adds \
      keys only to a host that has a password.
      """)

  package let tokenFile: Setting<String?> = Setting(
    "token_file",
    .text("the absolute path of a file that only its owner may read") {
      // Other errors quote the value.
      $0.hasPrefix("weft-token-") ? .bad("is a token, not the path of a file") : parsePath($0)
    },
    unset: "no token", reload: .unless(changesKeys),
    help: """
      The file with a token from `weft invite`, with which this host joins a cluster. The token \
      supplies peers, and defaults for the settings that all hosts share. Once the host has \
      joined, the file may be deleted. The host dials the addresses of a new token, and an \
      ephemeral host applies with that token when the cluster refuses its former one.
      """)

  package let keyFile: Setting<String?> = Setting(
    "key_file",
    .text("the absolute path of a file with 32 bytes in base 64, which only its owner may read") {
      parsePath($0)
    }, unset: "no key",
    help: "The file with this host's private X25519 key, for use with `members_file`.")

  package let membersFile: Setting<String?> = Setting(
    "members_file",
    .text("the absolute path of a file with lines of PEER-NAME PUBLIC-KEY NICKNAME") {
      parsePath($0)
    }, unset: "no listed members",
    help: """
      The file that lists the members, in place of invitations; `weft-kube` writes it from the \
      Nodes. Traffic is encrypted, and a host can connect only with the key that is listed for its \
      name. Each reload reads the file again.
      """)

  package let acceptsOpenPeers: Setting<Bool> = Setting(
    "accept_open_peers", .flag, default: false, reload: .always,
    help: """
      Makes a host with keys and no password also accept any host without a key, unencrypted, \
      while an open cluster migrates. Without this key, `weftd` refuses to run an open mesh on a \
      host that last ran with keys or a password.
      """)

  package let cipher: Setting<CipherSuite?> = Setting(
    "cipher",
    .choice(
      of: [("auto", nil)]
        + [CipherSuite.aes256gcm, .chacha20poly1305, .secretbox].map { ($0.name, $0) }),
    default: nil,
    help: """
      The cipher for sleeve datagrams between Weft hosts. `auto` picks the best one for this CPU \
      that both ends support; with a named cipher, Weft hosts that lack it are rejected. Weave Net \
      routers always use secretbox.
      """)

  package let usesLibraryCiphers: Setting<Bool> = Setting(
    "library_ciphers", .flag, default: false,
    help: """
      Takes AES-256-GCM from a library even on CPUs with VAES, where Weft's own code is faster.
      """)

  package let rekeySeconds: Setting<Int> = Setting(
    "rekey_seconds", .integer(1...86_400, unit: "seconds"), default: 3600, reload: .always,
    help: """
      The lifetime of a frame encryption key between Weft hosts. Hosts with keys also repeat their \
      handshake at this interval, and at least hourly. Neither loses a frame.
      """)

  package let hasDiscovery: Setting<Bool> = Setting(
    "discovery", .flag, default: true,
    help: "Also connects to peers that are learned from other peers.")

  package let relays: Setting<Bool> = Setting(
    "relay", .flag, default: true,
    help: """
      Forwards frames between peers that cannot reach each other. If false, peers use another \
      relay or have no path; gossip is still forwarded.
      """)

  package let forcesTCP: Setting<Bool> = Setting(
    "force_tcp", .flag, default: false,
    help: """
      Sends frames to and from Weft neighbours over TCP even while UDP works, for a provider that \
      throttles UDP.
      """)

  package let connectionCountMax: Setting<Int> = Setting(
    "connection_limit", .integer(0...4096), default: 500,
    help: "The maximum number of peer connections; 0 means no limit.")

  package let trustedSubnets: Setting<[UnderlayPrefix]> = Setting(
    "trusted_subnets",
    .list("a list of networks like [\"10.0.0.0/8\", \"2001:db8::/32\"]") { text in
      guard let prefix = UnderlayPrefix(text) else {
        return .bad("is not a network with its prefix length")
      }
      guard prefix.address == prefix.network else {
        return .bad(
          "has host bits set; the network is \(prefix.network)/\(prefix.length)")
      }
      return .good(prefix)
    }, default: [],
    help: """
      Networks in which frames between peers are not encrypted. Both peers must list the network.
      """)
}

private func togglesEncryption(_ running: Configuration, _ file: Configuration) -> Bool {
  let keepsKeys: Bool = running.mesh.hasKey && file.mesh.hasKey
  if keepsKeys, file.mesh.password == nil, !file.mesh.acceptsOpenPeers { return false }
  return (running.mesh.password == nil) != (file.mesh.password == nil)
}

private func changesKeys(_ running: Configuration, _ file: Configuration) -> Bool {
  guard running.mesh.keysPath != file.mesh.keysPath else { return false }
  let keepsPassword: Bool = running.mesh.password != nil && file.mesh.password != nil
  return !keepsPassword || running.mesh.keysPath != nil && file.mesh.keysPath != nil
}

extension Configuration {
  package var hasMesh: Bool { self.mesh.ifPresent != nil }

  /// The UDP ports that weftd listens on.
  package var udpPorts: Set<UInt16> {
    let ofMesh: [UInt16] = hasMesh ? [self.mesh.port, self.mesh.framePort] : []
    return Set(ofMesh + (vteps.isEmpty ? [] : [self.underlay.vxlanPort]))
  }
}

extension Configuration.Mesh {
  /// The UDP port that receives VXLAN from peers.
  package var framePort: UInt16 { self.port &+ 1 }

  /// `listenAddress`, with the wildcards of both address families mapped to `.any`.
  package var bindAddress: UnderlayAddress { self.listenAddress.isAny ? .any : self.listenAddress }

  /// `peers` in the text form that the API and the store use.
  package var targets: [String] { self.peers.map(\.description) }

  /// The directory of this host's keys; nil if the host uses none.
  package var keysPath: String? {
    self.keysDirectory ?? self.tokenFile.map { _ in KeyFiles.defaultDirectory }
  }

  /// Whether this host has a key of its own.
  package var hasKey: Bool { keysPath != nil || self.membersFile != nil }

  /// Whether frames to some peers may be encrypted.
  package var isEncrypted: Bool { password != nil || hasKey }

  /// Whether only members can connect.
  package var requiresKeys: Bool { hasKey && password == nil && !self.acceptsOpenPeers }

  /// The loaded password.
  package var password: Password? {
    get { storage.secrets[schema.passwordFile.name]?.first }
    set { storage.secrets[schema.passwordFile.name] = newValue.map { [$0] } }
  }

  /// The passwords loaded from `acceptedPasswordFiles`.
  package var acceptedPasswords: [Password] {
    get { storage.secrets[schema.acceptedPasswordFiles.name] ?? [] }
    set { storage.secrets[schema.acceptedPasswordFiles.name] = newValue }
  }

  func check(
    beside underlay: Configuration.Underlay, into issues: inout ConfigurationIssueCollector
  ) {
    checkListedMembership(into: &issues)
    if let own = self.passwordFile, self.acceptedPasswordFiles.contains(own) {
      issues.add(
        self, \.acceptedPasswordFiles, element: .text(own),
        "\(SafeQuoting.text(own)) is mesh.password_file already")
    }
    let vxlan: UInt16 = underlay.vxlanPort
    if isValid(\.port), underlay.isValid(\.vxlanPort), [self.port, framePort].contains(vxlan) {
      issues.add(
        self, \.port, "\(vxlan) is the port of underlay.vxlan_port already",
        accepted: "a port such that neither it nor the next one is the VXLAN port")
    }
  }
}
