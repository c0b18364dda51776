// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Inet
import Policy
import PolicyComponents
import ServiceAPI
import ServiceComponents
import Testing

@testable import Components
@testable import ControlPlane
@testable import Replication

/// A record as a later version would define it, with one optional and one restricting field.
private struct Later<Base: RecordValue>: RecordValue {
  private enum CodingKeys: String, CodingKey { case note, hours }

  let base: Base
  var note: String?
  var hours: String?

  static var restrictions: [String: (Self) -> Bool] { ["hours": { $0.hours != nil }] }
  var fallback: Self? { base.fallback.map { Self($0) } }

  init(_ base: Base, note: String? = nil, hours: String? = nil) {
    (self.base, self.note, self.hours) = (base, note, hours)
  }

  init(from decoder: any Decoder) throws {
    let fields = try decoder.container(keyedBy: CodingKeys.self)
    base = try Base(from: decoder)
    note = try fields.decodeIfPresent(String.self, forKey: .note)
    hours = try fields.decodeIfPresent(String.self, forKey: .hours)
  }

  func encode(to encoder: any Encoder) throws {
    try base.encode(to: encoder)
    var fields = encoder.container(keyedBy: CodingKeys.self)
    try fields.encodeIfPresent(note, forKey: .note)
    try fields.encodeIfPresent(hours, forKey: .hours)
  }
}

/// Tests records with fields that this version does not know.
@Suite struct RecordValueTests {
  private let peer = PeerName(bits: 9)
  private let service: BalancedService
  private let policy: NetworkPolicy

  init() throws {
    service = try Self.strictly(
      #"{"name":"web","address":"10.32.8.1/12","ports":["80"],"replicas":["app=web"],"#
        + #""publish":["8080:80"]}"#)
    policy = try Self.strictly(#"{"metadata":{"name":"p"},"spec":{"ingress":[{}],"egress":[{}]}}"#)
  }

  /// Decodes as the API does, and as hosts before 0.7.0 decode records.
  private static func strictly<Value: Decodable>(_ body: String) throws -> Value {
    try JSONCoding.decode(Value.self, from: Data(body.utf8))
  }

  private func record(
    _ kind: ReplicatedRecord.Kind, _ name: String, _ body: String
  ) -> ReplicatedRecord {
    ReplicatedRecord(kind: kind, name: name, version: 1, writer: peer, body: body)
  }

  private func restricted(_ value: some RecordValue) -> String {
    ReplicatedRecord.body(Later(value, hours: "9-17"))
  }

  private func host(hearing record: ReplicatedRecord) throws -> ClusterHost {
    let host = try ClusterHost(1)
    host.arrive(1, labels: ["app": "web"])
    host.handle(ReplicatedRecord.payload([record]))
    host.wait()
    return host
  }

  @Test func optionalFieldIsSkippedInARecordButNotInARequest() throws {
    let body = ReplicatedRecord.body(Later(service, note: "x"))
    let host = try host(hearing: record(.service, "web", body))
    #expect(host.serving == [1] && host.parts.replicator.problems.isEmpty)
    #expect(throws: RequestValidationError.self) { try Self.strictly(body) as BalancedService }
  }

  @Test(arguments: [nil, "9-17"])
  func unknownFieldsAreStoredAndRelayedUnchanged(hours: String?) throws {
    let sent = record(
      .service, "web", ReplicatedRecord.body(Later(service, note: "x", hours: hours)))
    let restarted = try ClusterHost(1, disk: host(hearing: sent).disk)
    restarted.meet(try ClusterHost(2))
    let said = try #require(ReplicatedRecord.read(withAges: Array(restarted.said.joined())))
    #expect(said.map(\.document).contains(sent))
    let later = try #require(sent.value(Later<BalancedService>.self))
    #expect(later.base == service && later.note == "x" && later.hours == hours)
  }

  @Test func serviceWithAnUnknownRestrictionKeepsOnlyItsAddressAndCanOnlyBeRemoved() throws {
    let body = restricted(service)
    let host = try host(hearing: record(.service, "web", body))
    let applied = try #require(host.parts.replicator.currentView.services["web"])
    #expect(applied.prefix == service.prefix && applied.publish.isEmpty)
    #expect((host.serving ?? []).isEmpty && host.parts.replicator.problems.count == 1)
    #expect(throws: RequestValidationError.self) { try Self.strictly(body) as BalancedService }
    #expect(throws: ControlPlaneError.self) {
      try host.write(.service, "web", ReplicatedRecord.body(service))
    }
    try host.write(.service, "web", "")
    #expect(host.parts.replicator.problems.isEmpty)
  }

  @Test func policyWithAnUnknownRestrictionIsolatesAndAllowsNothing() throws {
    let body = restricted(policy)
    let records = ReplicatedRecords([record(.policy, "default/p", body)])
    let applied = try #require(records.policies["default/p"])
    for direction in NetworkPolicy.Direction.allCases {
      #expect(applied.isolates(direction) && applied.rules(direction).isEmpty)
    }
    let older: NetworkPolicy = try Self.strictly(body)
    #expect(older == applied && records.fallbacks == ["policy default/p"])
  }

  @Test func importSkipsANestedFieldAndEndsAtAnUnknownRestriction() {
    let nas = ImportRecord(
      ImportRequest(name: "nas", target: "192.0.2.3"), host: peer, nickname: "h", createdAt: 1)
    let body = ReplicatedRecord.body(nas).replacing(#""target""#, with: #""note":[1],"target""#)
    #expect(record(.import, nas.recordName, body).value(ImportRecord.self) == nas)
    let records = ReplicatedRecords([record(.import, nas.recordName, restricted(nas))])
    #expect(records.imports.isEmpty && records.unreadable.count == 1)
    #expect(throws: DecodingError.self) { try Self.strictly(restricted(nas)) as ImportRecord }
  }

  @Test func hostWithAnUnknownRestrictionHasNoContainers() throws {
    var own = HostRecord()
    own.members = [ContainerRecord(mac: MACAddress(bits: 1), addresses: [], names: [], labels: [:])]
    let older: HostRecord = try Self.strictly(restricted(own))
    #expect(older.members.isEmpty)
    #expect(record(.host, "\(peer)", restricted(own)).value(HostRecord.self) == older)
  }

  @Test func optionsOfEarlierReleasesKeepTheirMarkersAndAreAlsoReadAsFields() throws {
    let fields =
      #"{"name":"web","address":"10.32.8.1/12","ports":["80","70-79"],"nearby":true,"#
      + #""reset":"failing","publish":["wg0:81:80","70-79"]}"#
    let markers = """
      {"address":"10.32.8.1/12","balance":"round-robin","failures":2,"interval":2,\
      "mode":"ingress","name":"web","ports":["80:80/tcp","70:70/tcp"],"publish":[],\
      "replicas":["web","weft.private=81-80-tcp,weft.interface=wg0@0",\
      "weft.public=70-70-tcp-10@0","weft.range=70-79-tcp@0","weft.reset=failing@0",\
      "weft.nearby=true@0"]}
      """
    let service: BalancedService = try Self.strictly(fields)
    #expect(ReplicatedRecord.body(service.forRecord) == markers)
    for body in [fields, markers] {
      #expect(ReplicatedRecords([record(.service, "web", body)]).services["web"] == service)
    }
  }

  @Test func malformedRequirementsMakeARecordUnreadable() {
    let deep = String(repeating: "[", count: 100_000) + String(repeating: "]", count: 100_000)
    for text in [#""hours""#, "[1]", "{}", #"["hours"]"#, #"["hours"],"restricted":1"#, deep] {
      let body = #"{"requires":\#(text),\#(ReplicatedRecord.body(service).dropFirst())"#
      #expect(record(.service, "web", body).value(Later<BalancedService>.self) == nil)
    }
  }
}
