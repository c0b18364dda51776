// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import Flows
import Inet
import Policy

extension FlowDisplayNames {
  /// Returns the labels behind a verdict's denials, each with the entry that it lacks for the flow.
  func refusingLabels(of flow: FlowReport, _ verdict: PolicyVerdict) -> [FlowReport.RefusingLabel] {
    let ends: [(NetworkLabels.Key, PolicyVerdict.DirectionVerdict, FlowReport.Endpoint)] = [
      (.egress, verdict.egress, flow.client), (.allow, verdict.ingress, flow.server),
    ]
    return ends.compactMap { key, decision, subject in
      guard !decision.admits, let rule = decision.rule, LabelRuleName.isDerived(rule, from: key),
        let declaration = declaration(at: subject.address),
        let value = declaration.labels?[key.rawValue],
        let entry = entry(for: flow, isEgress: key == .egress, in: declaration)
      else { return nil }
      return .init(owner: declaration.title, key: key.rawValue, value: value, entry: entry)
    }
  }

  private func entry(for flow: FlowReport, isEgress: Bool, in own: ContainerDeclaration) -> String?
  {
    guard flow.transport != FlowReport.queryTransport else {
      return flow.server.name.flatMap {
        DomainPattern($0)?.isWildcard == false && !$0.hasSuffix(".arpa") ? $0 : nil
      }
    }
    let (subject, peer) = isEgress ? (flow.client, flow.server) : (flow.server, flow.client)
    // A first DNS name in a label of addresses would keep all other names from resolving.
    let takesNames: Bool = own.parsed?.restrictsExternalNames == true
    var name: String? = isEgress && peer.kind == .other && takesNames ? peer.name : nil
    if subnets(at: subject.address).contains(where: { $0.contains(peer.address) }) {
      let service: Substring? = isEgress ? flow.service?.name?.prefix { $0 != "@" } : nil
      name =
        declaration(at: peer.address)?.names.first ?? peer.names?.first ?? service.map(String.init)
        ?? importName(at: peer.address)
    }
    let suffix: String = flow.transport == "tcp" ? "" : "/\(flow.transport)"
    return (name ?? peer.ipv6.map { "[\($0)]" } ?? "\(peer.address)")
      + (flow.serverPort.map { ":\($0)\(suffix)" } ?? "")
  }
}
