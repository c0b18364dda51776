// SPDX-License-Identifier: Apache-2.0

package import Components
package import Config
package import Inet
internal import Logging
internal import Membership
package import Mesh
package import MeshAPI
internal import Sealing

/// Gives the mesh its identity on a host whose members are listed in `mesh.members_file`.
///
/// Every host reads its own list, so nothing is gossiped or stored.
package final class MemberListController: Component {
  private let dependencies: Dependencies
  private let name: PeerName
  private var options: Configuration.Mesh
  private var membership: ListedMembership

  package init(
    _ membership: ListedMembership, options: Configuration.Mesh, name: PeerName,
    _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    self.name = name
    self.options = options
    self.membership = membership
  }

  package var identity: MeshIdentity {
    let judge = ListJudge(list: membership.list, ownName: name, requiresKeys: options.requiresKeys)
    var identity = MeshIdentity(key: membership.key, credential: [], judge: judge)
    identity.acceptsOpenPeers = options.acceptsOpenPeers
    return identity
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    guard case .configured(let wanted) = event, let new = wanted.config.listedMembership else {
      return
    }
    let old: [PeerName: MemberList.Member] = membership.list.members
    options.reload(from: wanted.config.mesh)
    membership = new
    outbox.send(.peers(.mesh(.identity(identity))))
    log("member removed", old.filter { new.list.members[$0]?.key != $1.key })
    let added: [PeerName: MemberList.Member] = new.list.members.filter { old[$0]?.key != $1.key }
    log("member added", added)
    // A new member may have been refused just now.
    if !added.isEmpty { outbox.send(.peers(.reachable)) }
  }

  private func log(_ message: Logger.Message, _ members: [PeerName: MemberList.Member]) {
    for (peer, member) in members.sorted(by: { $0.key < $1.key }) {
      dependencies.logger.notice(message, metadata: ["host": "\(member.nickname) (\(peer))"])
    }
  }

  // MARK: Reports

  private var refusal: String? {
    membership.list.members[name]?.key == membership.key.publicKey
      ? nil : "mesh.members_file does not list this host's key for \(name)"
  }

  package var problems: [Problem] {
    let remedy: String = "add it and reload; on Kubernetes, check that the host's Node exists"
    return Problem.present([.hostNotAdmitted: refusal.map { "\($0): \(remedy)" }])
  }

  package func report(in mesh: MeshReport) -> MembershipReport {
    var report = MembershipReport(
      cluster: "listed", state: refusal == nil ? .member : .joining,
      members: membership.list.members.count, refusal: refusal)
    report.membersFile = options.membersFile
    report.publicKey = KeyText.encode(membership.key.publicKey)
    guard !options.requiresKeys else { return report }
    let state: String =
      mesh.acceptsPassword ? "the password is still accepted" : "any host can still connect"
    let keyless: String? = hosts(in: mesh).filter { $0.state == .withoutKey }.map(\.nickname)
      .abridged
    report.migration = keyless.map { "\(state), and no key is listed for \($0)" } ?? state
    return report
  }

  package func hosts(in mesh: MeshReport) -> [HostReport] {
    let reachable = Dictionary(mesh.peers.map { ($0.name, $0.nickname) }) { first, _ in first }
    let connections = mesh.peers.first?.connections ?? []
    let addresses = Dictionary(connections.map { ($0.peer, $0.address) }) { first, _ in first }
    return Set(membership.list.members.keys).union(reachable.keys).map { peer -> HostReport in
      let member: MemberList.Member? = membership.list.members[peer]
      var host = HostReport(
        id: member.map { fingerprint(of: $0.key) }, name: peer,
        nickname: member?.nickname ?? reachable[peer] ?? "",
        state: member == nil ? .withoutKey : .member)
      host.isLocal = peer == name
      host.isReachable = reachable[peer] != nil
      host.address = addresses[peer]
      host.protection = mesh.protection[peer]?.frames.rawValue
      if peer == name { host.requiresKeys = options.requiresKeys }
      return host
    }.sorted { ($0.nickname, $0.name) < ($1.nickname, $1.name) }
  }
}
