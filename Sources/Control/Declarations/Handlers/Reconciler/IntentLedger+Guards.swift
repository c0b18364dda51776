// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import DNS
internal import DNSAPI
internal import DNSComponents
internal import HostAPI
internal import IPAM
internal import Inet
internal import Replication

// Refuses the commands that would change what a file declares.
extension IntentLedger {
  /// For a service or policy, which the files of any host may declare.
  func checkUndeclared(_ kind: String, _ name: String) throws(ControlPlaneError) {
    let subject = DeclarationSubject(kind, name)
    if let own: Declaration = bySubject[subject] { throw refusal(toChange: own) }
    guard let (peer, place) = host.view.files.declarer(of: subject) else {
      return
    }
    throw refusal(toChange: subject, at: "\(place) on \(host.title(of: peer))")
  }

  /// For an export or import of `peer`, or of this host for nil.
  func checkUndeclared(
    forward name: String, on peer: PeerName? = nil
  ) throws(ControlPlaneError) {
    for subject in ["export", "import"].map({ DeclarationSubject($0, name) }) {
      if let peer, peer != host.options.peerName {
        let files: ClusterFiles = host.view.files
        // Nobody can edit the files of a lost host.
        guard files.reachable.contains(peer), let place = files.files(of: peer).place(of: subject)
        else { continue }
        throw refusal(toChange: subject, at: "\(place) on \(host.title(of: peer))")
      }
      if let own: Declaration = bySubject[subject] { throw refusal(toChange: own) }
    }
  }

  /// Container runtimes ask for the same addresses, so only a contradiction is refused.
  func checkUndeclared(_ request: ExposeHostRequest) throws(ControlPlaneError) {
    let arguments: [AddressArgument] =
      request.addresses.isEmpty ? [.defaultSubnet] : request.addresses
    let usual: IPv4Prefix? = host.options.allocation?.settings.defaultSubnet
    for (one, exposed, prefix) in declaredHostAddresses
    where request.masquerade == !exposed.masquerades {
      if arguments.contains(where: { $0.means(prefix, defaultSubnet: usual) }) {
        throw refusal(toChange: one)
      }
    }
  }

  /// An empty list stands for all addresses of the host.
  func checkUndeclared(hiding prefixes: [IPv4Prefix]) throws(ControlPlaneError) {
    for (one, _, held) in declaredHostAddresses
    where prefixes.isEmpty || prefixes.contains(where: { $0.address == held.address }) {
      throw refusal(toChange: one)
    }
  }

  func checkUndeclared(removing request: DNSRecordRequest) throws(ControlPlaneError) {
    let container: String? = request.container.flatMap { host.names?.container(called: $0) }
    let hostname: String? = request.hostname.map(declaredForm)
    func matches(_ name: String, _ address: IPv4Address, of owner: String) -> Bool {
      container ?? owner == owner && hostname ?? name == name
        && (request.addresses.isEmpty || request.addresses.contains(address))
    }
    for one in wanted {
      guard case .name(let name, let address) = one.content else { continue }
      if matches(name, address, of: GossipedDNSRecord.outsideContainer) {
        throw refusal(toChange: one)
      }
    }
    for (one, exposed, prefix) in declaredHostAddresses
    where exposed.names.contains(where: { matches($0, prefix.address, of: AddressOwnerReport.host) }
    ) {
      throw refusal(toChange: one)
    }
  }

  private func refusal(toChange declaration: Declaration) -> ControlPlaneError {
    refusal(toChange: declaration.subject, at: declaration.place)
  }

  private func refusal(toChange subject: DeclarationSubject, at place: String) -> ControlPlaneError
  {
    .refused(
      .declaredInFile,
      "the \(subject) is declared in \(place); change it there, and run `weft reload`")
  }
}
