// SPDX-License-Identifier: Apache-2.0

internal import Reports
package import Inet
internal import Mesh
package import Sealing

extension ControlPlane {
  /// What the configuration says of the mesh.
  package struct MeshOptions: Sendable {
    /// Our name; nil: one is derived from what this host is.
    package var name: PeerName?
    /// What our people call this host.
    package var nickname: String
    /// The port of TCP and UDP.
    package var port: UInt16
    /// The address to receive at; 0.0.0.0: all.
    package var listenAddress: UnderlayAddress
    /// Whether the file says that peers are to come by IPv6.
    package var listensOnIPv6: Bool = false
    /// Whom to be connected with, each as `PeerTarget` reads it.
    package var targets: [String]
    /// The secret of the whole mesh; nil: nothing is encrypted.
    package var password: Password?
    /// Secrets that others may have instead, for the time of a change; none of them is our own.
    package var acceptedPasswords: [Password]
    /// How frames may be sealed between Weft's hosts, the best first; nil: as this processor likes.
    ///
    /// Weave's routers are offered `secretbox` whatever this says.
    package var ciphers: [CipherSuite]?
    /// Seconds until frames are sealed with another key.
    package var rekeySeconds: Int
    /// Whether peers of peers are dialled.
    package var hasDiscovery: Bool
    /// Connections at most; 0: no limit.
    package var connectionCountMax: Int
    /// Paths to these need no encryption of frames.
    package var trustedSubnets: [UnderlayPrefix]

    /// The configuration's defaults, for a host.
    package init(nickname: String) {
      name = nil
      self.nickname = nickname
      port = 6783
      listenAddress = UnderlayAddress.any
      targets = []
      password = nil
      acceptedPasswords = []
      ciphers = nil
      rekeySeconds = 3600
      hasDiscovery = true
      connectionCountMax = 500
      trustedSubnets = []
    }
  }
}

extension ControlPlane.MeshOptions {
  /// Our password and those that others may have; nil: nothing is encrypted.
  ///
  /// We prove ours to the byte, as Weave's routers know it, but peers are not refused for what
  /// nobody sees of theirs.
  var passwords: PasswordRing? {
    password.flatMap { PasswordRing($0, others: acceptedPasswords) }?.acceptingOtherSpellings
  }

  /// What the machine is made with.
  func machineOptions(
    name: PeerName, uid: UInt64, facts: UnderlayFacts, channels: Set<GossipChannel>,
    hasSegments: Bool = false
  ) -> MeshMachine.Options {
    var machine = MeshMachine.Options(name: name, uid: uid, nickname: nickname)
    machine.port = port
    machine.channels = channels
    machine.digestedChannels = channels
    machine.hasSegments = hasSegments
    machine.passwords = passwords
    if let ciphers { machine.suites = ciphers }
    machine.rekeyInterval = .seconds(rekeySeconds)
    machine.hasDiscovery = hasDiscovery
    machine.connectionCountMax = connectionCountMax
    machine.trustedSubnets = trustedSubnets
    if let mtu = facts.outerMTU { machine.underlayMTU = mtu }
    machine.overlayMTU = facts.overlayMTU
    machine.onlyFamily = facts.onlyFamily
    machine.acceptsIPv6 =
      listensOnIPv6 || targets.contains { PeerTarget($0).flatMap { IPv6Address($0.host) } != nil }
    return machine
  }
}
