// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import Flows
import ForwardingAPI
import Inet
import Policy
import Queries

/// Explains who gets a sender's datagrams to a multicast group, and who does not.
struct GroupDiagnosis {
  /// The most listeners whose subnet, policy and path are checked.
  private static let listenerCountMax: Int = 4

  private let question: PolicyTestRequest
  private let group: UnderlayAddress
  private let daemon: APIClient
  private var diagnosis = ConnectivityDiagnosis()

  /// Returns nil unless the destination is a multicast address.
  init?(_ question: PolicyTestRequest, daemon: APIClient) {
    guard let group = UnderlayAddress(question.to), group.isMulticast else { return nil }
    (self.question, self.group, self.daemon) = (question, group, daemon)
  }

  mutating func run() throws(APIClientError) -> ConnectivityDiagnosis {
    let report: MulticastReport = try daemon.call(API.listGroups, ())
    if (try? question.numbers())?.transport == 6 {
      diagnosis.add(.problem, "port", "TCP cannot use multicast; for UDP, add /udp to the port")
      return diagnosis
    }
    let hasAddress: Bool = report.filtersIPv6 || !group.isIPv6
    if hasAddress { try checkSender() }
    guard group.isSnoopedGroup, hasAddress else {
      diagnosis.add(
        .note, "group",
        "\(group) goes to all containers of the sender's subnet, whether or not they have joined; "
          + "to check a policy, run `weft why \(question.from) RECEIVER \(question.port)`"
      )
      return diagnosis
    }
    let known: [MulticastReport.Listener] = members(in: report)
    recordListeners(known, besides: report.unfiltered)
    let addresses: [IPv4Address] = known.prefix(Self.listenerCountMax).flatMap(addresses(of:))
    for address in addresses.prefix(Self.listenerCountMax) { try checkListener(at: address) }
    return diagnosis
  }

  private func members(in report: MulticastReport) -> [MulticastReport.Listener] {
    report.groups.first { $0.address == group }?.listeners ?? []
  }

  /// Asks another host for its listeners. The hosts of an open mesh do not answer.
  private func addresses(of listener: MulticastReport.Listener) -> [IPv4Address] {
    guard let peer: PeerName = listener.peer else { return [listener.address].compactMap(\.self) }
    let answer: ClusterAnswer<MulticastReport>? =
      try? daemon.ask(API.listGroups, (), hosts: ["\(peer)"])
    return (answer?.hosts.first?.response.map(members(in:)) ?? []).compactMap(\.address)
  }

  private mutating func recordListeners(
    _ known: [MulticastReport.Listener], besides unfiltered: [MulticastReport.Listener]
  ) {
    let names: DisplayNames = .ofInterfaces(daemon, host: nil)
    if let list: String = known.map({ $0.title(names) }).abridged {
      diagnosis.add(.ok, "group", "\(group) has listeners: \(list)")
    } else {
      diagnosis.add(
        unfiltered.isEmpty ? .problem : .note, "group",
        "nobody has joined \(group) on a Weft interface; in the receiver, `ip maddress` shows "
          + "the interface that it has joined on, and its firewall must let IGMP and MLD out")
    }
    if let list: String = unfiltered.map({ $0.title(names) }).abridged {
      diagnosis.add(.note, "group", "these get every group, and may have listeners: \(list)")
    }
  }

  /// An egress rule must allow the group's address, whoever listens.
  private mutating func checkSender() throws(APIClientError) {
    let own: ConnectivityDiagnosis = try ClusterDiagnosis(question, daemon: daemon).run()
    diagnosis.include(own, topics: ["name", "subnet"], levels: [.problem, .note])
    guard let test = try? ClusterDiagnosis.verdicts(for: question, daemon: daemon).results.first,
      !test.verdict.egress.admits
    else { return }
    diagnosis.add(
      .problem, "policy",
      "refused at \(question.from): \(test.verdict.egress.rule ?? ""); add an egress rule with an "
        + "ipBlock that contains \(group), at port \(question.port)")
  }

  private mutating func checkListener(at address: IPv4Address) throws(APIClientError) {
    let pair = PolicyTestRequest(from: question.from, to: "\(address)", port: question.port)
    guard let test = try? ClusterDiagnosis.verdicts(for: pair, daemon: daemon).results.first,
      test.from != address
    else { return }
    if !test.verdict.ingress.admits {
      diagnosis.add(
        .problem, "policy",
        "refused at the listener \(address): \(test.verdict.ingress.rule ?? ""); add a rule that "
          + "admits \(question.from) at port \(question.port)")
    }
    let path: ConnectivityDiagnosis = try ClusterDiagnosis(pair, daemon: daemon).run()
    diagnosis.include(path, topics: ["subnet", "host", "mtu"], levels: [.ok, .note, .problem])
  }
}
