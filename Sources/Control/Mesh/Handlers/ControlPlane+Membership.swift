// SPDX-License-Identifier: Apache-2.0

package import Components
internal import IPAMAPI
internal import IPAMComponents
internal import Inet
internal import Membership
internal import Mesh
package import MeshAPI
internal import MeshComponents
internal import Replication

extension ControlPlane {
  func membership() throws(ControlPlaneError) -> MembershipController {
    guard dispatcher.memberList == nil else {
      throw .refused(
        .forbidden,
        "this cluster has no invitations or root key, because mesh.members_file lists its "
          + "members: change that file, or on Kubernetes add or delete the Node")
    }
    guard let members = dispatcher.members else { throw .noMembership }
    return members
  }

  /// Polls the members for up to 1 s.
  package func hostReports() async throws(ControlPlaneError) -> [HostReport] {
    if let list = dispatcher.memberList, let mesh = dispatcher.meshReport() {
      return list.hosts(in: mesh)
    }
    let members: MembershipController = try membership()
    try change { $0.members?.poll(&$1) }
    // The report shows which members have not answered.
    try? await wait(for: "all members to answer", timeout: .seconds(1)) {
      $0.members?.isPollComplete != false
    }
    guard !isStopping, let mesh = dispatcher.meshReport() else { throw .stopping }
    try change { $0.members?.learnAddresses(from: mesh, &$1) }
    dispatcher.learnNicknames(from: mesh)
    let authored: [PeerName: [String]] = dispatcher.cluster.replicator.recordsByWriter
    let limited: [LimitedHostReport] = dispatcher.cluster.replicator.limitedHostReports
    return try members.hosts(in: mesh).map { host in
      var host: HostReport = host
      host.authored = authored[host.name] ?? []
      if host.state == .limited { host.networks = limited.first { $0.name == host.name }?.networks }
      return host
    }
  }

  package func invitationReports() throws(ControlPlaneError) -> [InvitationReport] {
    if let mesh = dispatcher.meshReport() { dispatcher.learnNicknames(from: mesh) }
    return try membership().invitations()
  }

  package func rosterReport() throws(ControlPlaneError) -> RosterReport {
    RosterReport(records: try membership().records(), settings: dispatcher.options.clusterSettings)
  }

  package func publish(records: [UInt8]) async throws(ControlPlaneError) {
    // The records are checked against a roster that has those of earlier requests.
    try await wait(for: "an earlier change to be saved", timeout: Self.keyFileTimeout) {
      $0.members?.isSaving != true
    }
    try change { _, outbox throws(ControlPlaneError) in try membership().publish(records, &outbox) }
    try await waitUntilRosterIsSaved()
  }

  /// Longer than the time after which `MembershipController` reports a stalled write.
  static let keyFileTimeout: Duration = .seconds(20)

  /// Like `waitUntilSaved`, for the key files.
  func waitUntilRosterIsSaved() async throws(ControlPlaneError) {
    do throws(ControlPlaneError) {
      try await wait(for: "the membership to be saved", timeout: Self.keyFileTimeout) {
        $0.members?.isSaving != true
      }
    } catch {
      throw .notSaved(error.description)
    }
    try dispatcher.members?.checkIsSaved()
  }

  /// Retires this ephemeral host. The mesh stays closed until weftd restarts.
  package func depart() async throws(ControlPlaneError) {
    let members: MembershipController = try membership()
    guard dispatcher.options.ephemeral != nil else {
      throw .refused(
        .forbidden,
        "only an ephemeral host can retire: run 'weft reset' here, and 'weft remove' on a member")
    }
    guard dispatcher.peers != nil else { return }
    try await changeAndSave { $1.emit(.retiring) }
    try await wait(for: "the end of the loans to be saved", timeout: .seconds(5)) {
      $0.addresses?.isSaving != true
    }
    try change {
      $0.members?.sayFarewell(&$1)
      $0.members?.poll(&$1)
    }
    // Closing a session discards unsent gossip. A member that misses the farewell waits the term.
    try? await wait(for: "all members to answer", timeout: .seconds(1)) {
      $0.members?.isPollComplete != false
    }
    changeUnlessStopping { dispatcher, _ in
      dispatcher.peers?.sendGoodbye()
      dispatcher.leaveMesh()
      // The component reports the retirement, and refuses new containers.
      dispatcher.members = members
    }
  }

  /// Stops maintaining the membership after a reset, and returns the files to set aside.
  package func releaseKeyFiles() async -> [String] {
    dispatcher.members = nil
    await keyFiles.drain()
    let directory = KeyDirectory(dispatcher.options.mesh)
    return await onThread { directory?.paths ?? [] }
  }

  func learnMemberAddresses() {
    guard !isStopping, dispatcher.members?.needsAddresses == true,
      let mesh = dispatcher.meshReport()
    else { return }
    changeUnlessStopping { $0.members?.learnAddresses(from: mesh, &$1) }
  }

  /// Obtains shares of the default subnet and of the space for named networks, so that hosts can
  /// get addresses while the cluster's first host is down.
  func obtainFirstShare() async {
    guard let enrolment = dispatcher.options.enrolment, dispatcher.addresses?.hasRing == false,
      !enrolment.host.isEphemeral,
      !enrolment.isMember || enrolment.roster.rootHolder == enrolment.host
    else { return }
    let holder: Owner = .other("weft:join")
    guard (try? await allocate(nil, for: holder)) != nil else { return }
    _ = try? await release(nil, of: holder)
    guard let allocation = allocationReport() else { return }
    let last = IPv4Prefix(allocation.range.broadcast, clamping: allocation.range.length + 1)
    let upperHalf = last.subnet
    guard !allocation.defaultSubnet.covers(upperHalf) else { return }
    _ = try? await allocate(upperHalf, for: holder)
    _ = try? await release(nil, of: holder)
  }
}

extension Dispatcher {
  /// Returns the members and the peers without a key; nil on a host that has no key itself.
  func knownHosts(in mesh: MeshReport) -> [HostReport]? {
    memberList?.hosts(in: mesh) ?? (try? members?.hosts(in: mesh))
  }
}
