// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import Inet
internal import Mesh
internal import MeshAPI

extension Configuration.Mesh {
  /// The local password and those accepted from peers, or nil without encryption.
  ///
  /// Ours is used byte for byte, as Weave Net does. Peers' may differ by invisible characters, such
  /// as a trailing newline.
  var passwords: PasswordRing? {
    password.flatMap { PasswordRing($0, others: acceptedPasswords) }?.acceptingOtherSpellings
  }

  func machineOptions(
    name: PeerName, uid: UInt64, facts: UnderlayProperties, channels: Set<GossipChannel>,
    hasSegments: Bool = false
  ) -> MeshStateMachine.Options {
    var machine = MeshStateMachine.Options(name: name, uid: uid, nickname: self.nickname)
    machine.port = self.port
    machine.channels = channels
    machine.digestedChannels = channels
    machine.hasSegments = hasSegments
    machine.passwords = passwords
    if let cipher = self.cipher { machine.suites = [cipher] }
    machine.rekeyInterval = .seconds(self.rekeySeconds)
    machine.relays = self.relays
    machine.forcesTCP = self.forcesTCP
    machine.addresses = self.addresses.compactMap { target in
      UnderlayAddress(target.host).map { UnderlaySocketAddress($0, port: target.port ?? self.port) }
    }
    machine.hasDiscovery = self.hasDiscovery
    machine.connectionCountMax = self.connectionCountMax
    machine.trustedSubnets = self.trustedSubnets
    if let mtu = facts.outerMTU { machine.underlayMTU = mtu }
    machine.overlayMTU = facts.overlayMTU
    machine.onlyFamily = facts.onlyFamily
    machine.acceptsIPv6 =
      self.listenAddress.isIPv6 || self.peers.contains { IPv6Address($0.host) != nil }
    return machine
  }
}
