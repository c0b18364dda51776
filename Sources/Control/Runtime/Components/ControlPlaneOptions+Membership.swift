// SPDX-License-Identifier: Apache-2.0

internal import IPAM
internal import Config
internal import Inet
package import Membership
package import MeshAPI

extension Enrolment {
  /// The token's hostnames and anonymous addresses, which are dialled like `mesh.peers`.
  package var permanentPeers: [PeerTarget] {
    contacts.filter { $0.socketAddress == nil }.compactMap { PeerTarget($0.address) }
  }

  /// The token's addresses at which any member may answer, even one that was just made anew.
  package var unpinnedPeers: [PeerTarget] {
    contacts.filter { $0.name == .unknown }.compactMap { PeerTarget($0.address) }
  }
}

extension ControlPlaneOptions {
  /// Loads the host's keys, or creates them from its token. Does nothing without keys.
  package mutating func enrol(
    hadStore: Bool = true, random: inout some RandomNumberGenerator
  ) throws(MembershipError) {
    guard let directory = KeyDirectory(mesh), let name = config.mesh.name else { return }
    hasKeysWithoutStore = !hadStore && directory.hasJoined
    adopt(try directory.open(name: name, nickname: config.mesh.nickname, random: &random))
  }

  /// Takes the peer name, the peers and the expected number of hosts from the host's enrolment.
  package mutating func adopt(_ enrolment: Enrolment) {
    self.enrolment = enrolment
    config.mesh.name = enrolment.host.name
    config.mesh.peers += enrolment.permanentPeers.filter { !config.mesh.peers.contains($0) }
    // A newcomer, or a member without its store, must not divide the address range alone.
    var counted: Configuration = config
    let hostCount: Int = enrolment.isMember ? enrolment.roster.permanentMembers.count : 2
    counted.ipam.hostCount = config.ipam.hostCount ?? max(hostCount, config.mesh.peers.count + 1)
    if let settings = AllocationOptions(counted, routes: [])?.settings {
      allocation?.settings = settings
    }
    if enrolment.host.isEphemeral { allocation?.settings.start = .observer }
    if enrolment.bootstrapTicket != nil, !enrolment.unpinnedPeers.isEmpty {
      // Members of a running cluster dial these addresses, with pauses of up to 4 s between SYNs.
      allocation?.settings.listensBeforeElection = .seconds(10)
    }
    guard enrolment.host.isLimited else { return }
    config.mesh.nickname = enrolment.host.nickname
    config.changedHostName = nil
    allocation?.isAlone = true
    allocation?.settings.start = .seed([enrolment.host.name])
  }

  /// Whether the host has peers to dial, configured or as members of its cluster.
  package var expectsPeers: Bool {
    mesh?.targets.isEmpty == false || enrolment?.contacts.isEmpty == false
  }

  /// The values that differ from the defaults and that every host of the cluster needs.
  package var clusterSettings: [String: String] {
    func quoted(_ value: some CustomStringConvertible) -> String { "\"\(value)\"" }
    var values: [String: String] = [:]
    if case .network(let range) = config.ipam.range { values["ipam.range"] = quoted(range) }
    values["ipam.default_subnet"] = config.ipam.defaultSubnet.map(quoted)
    values["ipam.ipv6_prefix"] = config.ipam.ipv6Prefix.map(quoted)
    if case .domain(let domain) = config.dns.domain {
      values["dns.domain"] = quoted("\(domain)".split(separator: ".").joined(separator: "."))
    }
    if config.mesh.port != Configuration().mesh.port { values["mesh.port"] = "\(config.mesh.port)" }
    let trusted: [String] = config.mesh.trustedSubnets.map(quoted)
    if !trusted.isEmpty { values["mesh.trusted_subnets"] = "[\(trusted.joined(separator: ","))]" }
    values["overlay.mtu"] = config.overlay.mtu.map { "\($0)" }
    return values
  }
}
