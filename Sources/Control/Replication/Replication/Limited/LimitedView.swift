// SPDX-License-Identifier: Apache-2.0

import Components
import Inet
import Membership
import Policy
import ServiceAPI

/// The records that a member shows a limited host. Each is built anew from chosen fields, so that
/// a field that is added later stays hidden.
struct LimitedView: Equatable {
  private var host = HostRecord()
  /// The bodies of the created services, by name.
  private var services: [String: String] = [:]
  private var imports: [ImportRecord] = []

  init(
    for grantee: LimitedHost, of view: ClusterView, _ records: ReplicatedRecords,
    _ containers: LocalContainers
  ) {
    let (subnets, own): ([IPv4Prefix], HostRecord) = (grantee.subnets, view.own)
    for service in records.services
    where service.prefix.map({ subnets.contains($0.subnet) }) == true {
      services[service.name] =
        records.all["\(ReplicatedRecord.Kind.service.rawValue) \(service.name)"]?.body
    }
    imports = view.imports.records.compactMap { $0.restricted(to: grantee.networks) }
    host.addresses = view.hostPrefixes.filter { subnets.contains($0.subnet) }.map(\.address)
    host.members = own.members.compactMap { $0.restricted(to: subnets, among: containers) }
    (host.gateway, host.forwardsTo) = (own.gateway, [])
    (host.differenceReader, host.revision) = (own.differenceReader, own.revision)
    host.health = own.health.filter { services[String($0.key.prefix { $0 != " " })] != nil }
    if !imports.isEmpty {
      host.imports = own.imports?.filter { id, _ in subnets.contains { id.hasSuffix("@\($0)") } }
    }
    guard let labels: HostLabelRecord = own.labels else { return }
    host.labels = HostLabelRecord(
      isActive: labels.isActive, nickname: labels.nickname, publishesForPeers: false,
      services: labels.services.filter { subnets.contains($0.subnet) })
  }

  /// Has the format of gossip. The versions mean nothing, as each view replaces the last.
  func payload(writer: PeerName) -> [UInt8] {
    var records: [ReplicatedRecord] = [
      ReplicatedRecord(
        kind: .host, name: "\(writer)", version: 1, writer: writer,
        body: ReplicatedRecord.body(host))
    ]
    records += services.sorted { $0.key < $1.key }.map {
      ReplicatedRecord(kind: .service, name: $0, version: 1, writer: writer, body: $1)
    }
    records += imports.map {
      ReplicatedRecord(
        kind: .import, name: $0.recordName, version: 1, writer: $0.host,
        body: ReplicatedRecord.body($0))
    }
    return ReplicatedRecord.payload(records)
  }
}

extension Grant.Network {
  /// Whether an element of `ImportRequest.networks` means this network.
  func isNamed(_ word: String) -> Bool { word == name || IPv4Prefix(word) == subnet }
}

extension ContainerRecord {
  fileprivate func restricted(
    to subnets: [IPv4Prefix], among all: LocalContainers
  ) -> ContainerRecord? {
    let kept: [IPv4Prefix] = prefixes.filter { subnets.contains($0.subnet) }
    guard !kept.isEmpty else { return nil }
    var shown: ContainerDeclaration? = declaration
    shown?.extraHosts = nil
    shown?.bridgeInterfaces = nil
    return ContainerRecord(
      mac: mac, addresses: kept.map(\.address), names: all.shortNames(at: kept.map(\.address)),
      labels: labels,
      lengths: kept.map(\.length), declaration: shown, outage: outage)
  }
}

extension ImportRecord {
  fileprivate func restricted(to networks: [Grant.Network]) -> ImportRecord? {
    var shown = ImportRecord(request, host: host, nickname: nickname, createdAt: createdAt)
    shown.request.networks.removeAll { word in !networks.contains { $0.isNamed(word) } }
    shown.addresses = addresses.filter { one in
      networks.contains { $0.isNamed(one.network) && $0.subnet == one.prefix.subnet }
    }
    shown.mac = mac
    return shown.addresses.isEmpty ? nil : shown
  }
}
