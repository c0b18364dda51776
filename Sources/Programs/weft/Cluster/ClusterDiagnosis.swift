// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import Flows
import Inet
import MeshAPI
import Policy
import Queries
import StatusAPI

/// Asks the hosts of both ends of a connection for their diagnoses.
struct ClusterDiagnosis {
  /// For each end, since a service or a shared name can have many hosts.
  private static let hostCountMax: Int = 4

  private let question: PolicyTestRequest
  private let daemon: APIClient
  /// Where the question's source was found in the cluster.
  private let clients: [LocationReport]
  /// Where the question's destination was found in the cluster.
  private let servers: [LocationReport]
  /// The other host whose underlay address is the destination.
  private let hostAtDestination: PeerReference?

  init(_ question: PolicyTestRequest, daemon: APIClient) {
    (self.question, self.daemon) = (question, daemon)
    clients = daemon.locate(question.from)
    let address: IPv4Address? = clients.first { !$0.isNameShared }?.address.address
    servers = daemon.locate(question.to, for: address?.description ?? question.from)
    hostAtDestination = daemon.peer(at: question.to)
  }

  func run() throws(APIClientError) -> ConnectivityDiagnosis {
    for (name, places) in [(question.from, clients), (question.to, servers)]
    where Set(places.filter { !$0.isNameShared }.map(\.host)).count > 1 {
      let addresses: String = places.prefix(8).map { "\($0.address.address)" }.joined(
        separator: ", ")
      throw .refused(
        status: 400,
        ErrorReport(error: "several hosts have a '\(name)'", accepted: "one of \(addresses)"))
    }
    var diagnosis: ConnectivityDiagnosis = try daemon.call(API.diagnose, wording(for: \.local))
    var hosts: [PeerName] = remoteHosts(of: clients)
    hosts += remoteHosts(of: servers).filter { !hosts.contains($0) }
    // Limited hosts neither ask nor are asked.
    let limited: [LimitedHostReport] = daemon.limitedHosts()
    func isClosed(_ host: PeerName) -> Bool { limited.contains { $0.local || $0.name == host } }
    hosts.removeAll(where: isClosed)
    if let owner: PeerReference = hostAtDestination {
      if clients.isEmpty || isClosed(owner.name) {
        diagnosis.add(.note, "host", advice(toAsk: owner))
      } else if !hosts.contains(owner.name) {
        hosts.append(owner.name)
      }
    }
    var silent: [PeerName: String] = [:]
    for host in hosts {
      let answers: ClusterAnswer<ConnectivityDiagnosis> = try daemon.ask(
        API.diagnose, wording { $0.host == host }, hosts: ["\(host)"])
      for answer in answers.hosts {
        guard let remote: ConnectivityDiagnosis = answer.response else {
          let sentence: String = "no diagnosis from \(answer.failureText ?? "")"
          if isDown(answer) {
            silent[host] = sentence
          } else {
            diagnosis.add(.note, "host", sentence)
          }
          if let owner: PeerReference = hostAtDestination, owner.name == host {
            diagnosis.add(.note, "host", advice(toAsk: owner))
          }
          continue
        }
        // Another host cannot tell how a host or an external client enters the overlay.
        let knowsClient: Bool =
          host == hostAtDestination?.name
          || clients.contains { $0.kind == .container || $0.host == host }
        diagnosis.merge(remote, from: answer.title, onlyTopic: knowsClient ? nil : "port")
      }
    }
    record(silent, in: &diagnosis)
    return diagnosis
  }

  /// Whether the host has timed out or is disconnected. A host whose daemon is restarting does not
  /// count, because its kernel still forwards.
  private func isDown(_ answer: HostAnswer<ConnectivityDiagnosis>) -> Bool {
    guard answer.failure?.reason == .disconnected else { return answer.failure == .timeout }
    let connections: [ConnectionReport] = (try? daemon.call(API.listConnections)) ?? []
    return !connections.contains { $0.peer?.name == answer.name && $0.state == .restarting }
  }

  /// Adds the sentence of each silent host. That is a problem if an end has no other host.
  private func record(_ silent: [PeerName: String], in diagnosis: inout ConnectivityDiagnosis) {
    let ends: [Set<PeerName>] = [
      Set(clients.map(\.host)), Set(servers.map(\.host)),
      Set([hostAtDestination?.name].compactMap(\.self)),
    ]
    let lost: [Set<PeerName>] = ends.filter { $0.isSubset(of: silent.keys) }
    for (host, sentence) in silent.sorted(by: { $0.key < $1.key }) {
      diagnosis.add(lost.contains { $0.contains(host) } ? .problem : .note, "host", sentence)
    }
  }

  /// Returns the policy verdicts, including those behind a port that another host forwards.
  static func verdicts(
    for question: PolicyTestRequest, daemon: APIClient
  ) throws(APIClientError) -> (results: [PolicyTestResult], advice: String?) {
    let direct: [PolicyTestResult] = try daemon.call(API.testPolicies, question)
    guard direct.allSatisfy(\.verdict.admits) else { return (direct, nil) }
    guard let owner: PeerReference = daemon.peer(at: question.to) else {
      let ends: [IPv4Address] = direct.flatMap { [$0.from, $0.to.address] }
      let limited: LimitedHostReport? = daemon.limitedHosts().first { host in
        host.networks.contains { network in
          ends.contains { network.subnet.contains($0) && network.block.contains($0) != host.local }
        }
      }
      return (direct, limited?.adviceOnOtherEnd)
    }
    let cluster = ClusterDiagnosis(question, daemon: daemon)
    guard !cluster.clients.isEmpty,
      let remote: [PolicyTestResult] = try? daemon.ask(
        API.testPolicies, cluster.wording { $0.host == owner.name }, hosts: ["\(owner.name)"]
      ).hosts.first?.response
    else { return (direct, cluster.advice(toAsk: owner)) }
    return (direct + remote.filter { $0.to != direct.first?.to }, nil)
  }

  private func advice(toAsk host: PeerReference) -> String {
    "only \(host.title) knows where its port \(question.port) leads; run this command there"
  }

  private func remoteHosts(of places: [LocationReport]) -> [PeerName] {
    Array(Set(places.filter { !$0.local }.map(\.host)).sorted().prefix(Self.hostCountMax))
  }

  /// Replaces the names that a host does not know by addresses. `isOwn` selects that host's places.
  private func wording(for isOwn: (LocationReport) -> Bool) -> PolicyTestRequest {
    func address(among places: [LocationReport], facing others: [LocationReport]) -> String? {
      let unknown: [IPv4Prefix] = places.filter { !$0.isNameShared && !isOwn($0) }.map(\.address)
      let near: IPv4Prefix? = unknown.first { own in
        others.contains { own.contains($0.address.address) }
      }
      return (near ?? unknown.first).map { "\($0.address)" }
    }
    return PolicyTestRequest(
      from: address(among: clients, facing: servers) ?? question.from,
      to: address(among: servers, facing: clients) ?? question.to, port: question.port)
  }
}

extension APIClient {
  fileprivate func limitedHosts() -> [LimitedHostReport] {
    (try? call(API.status))?.mesh?.membership?.limited ?? []
  }

  /// Returns the connected host that has an underlay address, unless hosts behind NAT share it.
  fileprivate func peer(at text: String) -> PeerReference? {
    guard let address = UnderlayAddress(text), let all = try? call(API.listConnections, ()) else {
      return nil
    }
    let peers: [PeerReference] = all.filter { $0.underlayAddress == address }.compactMap(\.peer)
    return peers.count == 1 ? peers.first : nil
  }
}
