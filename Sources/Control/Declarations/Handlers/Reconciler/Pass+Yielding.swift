// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import IPAMAPI
internal import IPAMComponents
internal import Inet
internal import Presence
internal import Replication

// Files have no version, and those of a new machine may be as old as its image. So a declaration
// that a host has never applied yields to what the cluster has. Services do that in `takeTurn`.
extension Pass {
  /// How long a new name or import waits for other hosts while there is no address ring.
  private static let solitudeSeconds: Int = 5
  /// How long it waits for files that a host has announced.
  private static let announcementSeconds: Int = 10

  var isEphemeral: Bool { host.presence.ephemeral.contains(host.options.peerName) }

  /// Throws while a name or import must yield.
  ///
  /// Hosts may add their own addresses and targets to one name. So only those hosts count that this
  /// host's section is also meant for.
  func checkUnopposed(_ one: Declaration, of intent: Intent) throws(ControlPlaneError) {
    guard one.subject.kind != "service", ledger.yields(one), let topic: String = one.content.topic,
      !changedNames.contains(topic)
    else { return }
    let files: ClusterFiles = host.view.files
    let isAlone: Bool = !isEphemeral && ledger.seconds >= Self.solitudeSeconds
    guard ledger.knowsCluster || isAlone,
      files.isComplete || ledger.secondsWithRing >= Self.announcementSeconds
    else { throw .pending("the files of the other hosts") }
    func firmHosts(agreeing: Bool) -> [PeerName] {
      files.hosts { $0.agree(with: one.content) == agreeing }
        .filter { $0 != host.options.peerName && !files.yields($0, on: one.content) }
    }
    let rivals: [PeerName] = firmHosts(agreeing: false).filter {
      one.applies(toHost: host.title(of: $0))
    }
    guard !rivals.isEmpty, !firmHosts(agreeing: true).contains(where: files.reachable.contains)
    else { return }
    guard let winner: PeerName = rivals.first(where: files.reachable.contains) else {
      standIns.insert(one.subject)
      return
    }
    // Ends what has stood in while that host was away.
    intent.isConfirmed = false
    try end(one.content)
    record(one.content, yields: true)
    throw overruled(one, by: winner, orElse: "; if each host is to have its own, set `hosts`")
  }

  /// Whether other hosts have a declared network with another subnet. Those that are away count,
  /// as do those that only use the network: a second subnet would split it.
  func isOpposed(_ content: Declaration.Content) -> Bool {
    guard case .network(let request) = content, let subnet: IPv4Prefix = request.subnet,
      let networks = host.networks, let known = networks.network(named: request.name)
    else { return false }
    return known.subnet != subnet && !networks.otherHosts(ofNetwork: request.name).isEmpty
  }

  /// Throws while a new network must yield.
  func checkUnopposed(_ request: NetworkRequest) throws(ControlPlaneError) {
    guard isOpposed(.network(request)), let networks = host.networks,
      let subnet: IPv4Prefix = networks.network(named: request.name)?.subnet
    else { return }
    host.run { networks.abandon(request.name, &$0) }
    let hosts: String = networks.otherHosts(ofNetwork: request.name).map(host.title).abridged ?? ""
    throw .refused(
      .conflict,
      "it has \(subnet) on \(hosts), which applies; give that subnet here, or change or remove the "
        + "network there, and run `weft reload`")
  }

  func overruled(_ one: Declaration, by peer: PeerName, orElse: String = "") -> ControlPlaneError {
    let place: String? = host.view.files.files(of: peer).place(of: one.subject)
    return .refused(
      .conflict,
      "the definition of \(host.title(of: peer))\(place.map { " in \($0)" } ?? "") applies; give "
        + "both hosts the same files, and run `weft reload` where they have changed" + orElse)
  }
}
