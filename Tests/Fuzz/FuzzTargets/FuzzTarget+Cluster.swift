// SPDX-License-Identifier: Apache-2.0

import Claims
import APICore
import FoundationEssentials
import Inet
import Policy
import Routing

@testable import PolicyComponents
@testable import Replication
@testable import ServiceComponents

extension FuzzTarget {
  /// Checks that a policy file yields a printable error or survives a JSON round trip.
  static func policy(_ bytes: [UInt8]) throws {
    var view = ClusterView()
    do throws(RequestValidationError) {
      view.policies = try PolicyFileParser.read(bytes, name: "file")
    } catch {
      return try hold(
        error.description.utf8.allSatisfy { 0x20...0x7E ~= $0 }, "a message can be printed")
    }
    let again = try PolicyFileParser.read(ReplicatedRecord.body(view.policies).utf8, name: "body")
    try hold(again == view.policies, "policies are the same in JSON")
    try track(view)
  }

  /// Checks that accepted cluster state gossip round-trips and merges independently of order.
  static func directory(_ bytes: [UInt8]) throws {
    // Stored records are JSON, and can be corrupt in ways that gossip cannot.
    if let stored = try? JSONCoding.decode(ReplicatedRecord.self, from: Data(bytes)) {
      return try keep([stored])
    }
    if let difference = HostRecordDifference(payload: bytes) { return try apply(difference) }
    guard let heard = ReplicatedRecord.read(withAges: bytes)?.map(\.document) else { return }
    let again = try JSONCoding.decode([ReplicatedRecord].self, from: JSONCoding.compact(heard))
    try hold(again == heard, "documents are stored unchanged")
    try hold(
      ReplicatedRecord.read(withAges: ReplicatedRecord.payload(heard))?.map(\.document) == heard,
      "documents are passed on unchanged")
    try keep(heard)
  }

  private static func apply(_ heard: HostRecordDifference) throws {
    let previous = ReplicatedRecord(
      kind: .host, name: "\(heard.writer)", version: 0, writer: heard.writer,
      body: #"{"addresses":["10.32.0.1"],"health":{"é":true},"members":[]}"#)
    let difference = HostRecordDifference(
      writer: heard.writer, version: max(heard.version, 0), base: previous.hash, edits: heard.edits)
    guard let record = difference.applied(to: previous) else { return }
    try hold(
      ReplicatedRecord.read(withAges: ReplicatedRecord.payload([record]))?.map(\.document)
        == [record], "an edited record can be passed on")
    try keep([record])
  }

  private static func keep(_ heard: [ReplicatedRecord]) throws {
    var (one, other, view) = (ReplicatedRecords(), ReplicatedRecords(), ClusterView())
    for document in heard where one.isNew(document) { _ = one.put(document) }
    for document in heard.reversed() where other.isNew(document) { _ = other.put(document) }
    try hold(
      one.all == other.all && one.policies == other.policies && one.services == other.services
        && one.hostRecords == other.hostRecords && one.unreadable == other.unreadable, "hosts agree"
    )
    (view.policies, view.services) = (Array(one.policies.values), one.services)
    view.indexContainers(
      one.hostRecords.values.map { .init(hostRecord: $0, isLocal: false, isReachable: true) })
    try track(view)
  }

  /// Builds and checks the filters and frontends of a host with one container.
  private static func track(_ heard: ClusterView) throws {
    let db = ContainerRecord(
      mac: MACAddress(bits: 2), addresses: [IPv4Address(bits: 0x0A20_0002)], names: ["db"],
      labels: ["app": "db"])
    var view = heard
    view.own = HostRecord(addresses: [IPv4Address(bits: 0x0A20_0001)], members: [db])
    view.indexContainers(
      view.hostEntries + [.init(hostRecord: view.own, isLocal: true, isReachable: true)])
    var evaluator = ContainerFilterBuilder(view, namePort: 53)
    for one in view.containerEntries {
      let filter = evaluator.filter(of: one.member, host: one.hostRecord.addresses)
      for case let last? in [Array(filter.ingress).last, Array(filter.egress).last] {
        try hold(last == FilterRule(last.name, admits: false), "what is not admitted is refused")
      }
    }
    var (catalog, plan) = (ServiceCatalog(), ServiceFrontendPlan())
    let names = catalog.track(view)
    plan.update(names, in: catalog, gateway: MACAddress(bits: 4))
    var claims = ClaimCatalog()
    plan.updateClaims(in: &claims)
    plan.apply(claims.plan())
    let frontends = plan.frontends
    let places = Set(frontends.map { "\($0.address) \($0.isUDP)" })
    try hold(places.count == frontends.count, "an address and port has one frontend")
  }
}
