// SPDX-License-Identifier: Apache-2.0

import Inet
import Logging
import PolicyComponents
import Store
import Synchronization
import Testing

@testable import Components
@testable import ControlPlane
@testable import Replication

/// Tests tombstones, versions and logging of the replicated cluster state.
@Suite struct DirectoryTests {
  private let policy = #"{"metadata":{"name":"p"},"spec":{"podSelector":{}}}"#
  private let peer = PeerName(bits: 9)

  private func line(_ version: Int, _ body: String) -> [UInt8] {
    Array("policy default/p \(version) \(peer) \(body)\n".utf8)
  }

  @Test func removalsTakeNoRoomOfPoliciesAndTheOldestGoes() throws {
    let (host, padding) = (try ClusterHost(1), String(repeating: "x", count: 500))
    host.handle(Array((0..<7500).map { "policy \($0)\(padding) 1 \(peer) \n" }.joined().utf8))
    try host.write(.policy, "a/b", String(repeating: " ", count: 1 << 20))
    let names = Set(host.disk.records.keys.map(\.name))
    #expect(!names.contains("policy 0\(padding)") && names.contains("policy 7499\(padding)"))
    host.handle(Array("policy 0\(padding) 1 \(peer) \n".utf8))
    #expect(host.disk.records.count == names.count, "it does not come back")
  }

  @Test func removalAgesFromWhenItWasHeardAndNotAnewOnEachHost() throws {
    let (a, b) = (try ClusterHost(1), try ClusterHost(2))
    a.handle(line(1000, policy) + line(1001, ""))
    a.wait(89 * 86_400)
    a.pass(.minute)
    a.handle(line(1000, policy))
    #expect(a.parts.policies.reports.isEmpty)
    let again = try ClusterHost(1, disk: a.disk)
    again.meet(b)
    for host in [again, b] {
      #expect(host.disk.records.keys.contains { $0.name == "policy default/p" })
      host.wait(86_400)
      host.pass(.minute)
      #expect(!host.disk.records.keys.contains { $0.name == "policy default/p" })
    }
  }

  @Test func noVersionKeepsAPolicyFromBeingRemoved() throws {
    for version in [ReplicatedRecord.versionMax, .max] {
      var disk = StoredState()
      disk.records[RecordKey(kind: "document", name: "policy default/p")] = ReplicatedRecord.body(
        ReplicatedRecord(
          kind: .policy, name: "default/p", version: version, writer: peer, body: policy))
      let (a, b) = (try ClusterHost(1, disk: disk), try ClusterHost(2))
      a.meet(b)
      #expect(b.parts.policies.count == 1)
      try b.write(.policy, "default/p", "")
      b.meet(a)
      a.handle(line(version, policy))
      a.wait()
      #expect(a.parts.policies.count == 0 && a.refusalCount == 0)
    }
  }

  @Test func changesAndTwinsAreLoggedOnBothSides() throws {
    let logs = [Lines(), Lines()]
    let (a, b) = (try ClusterHost(1, log: logs[0]), try ClusterHost(2, log: logs[1]))
    try a.write(.service, "s", #"{"name":"s","address":"10.32.8.1/12","ports":["80"]}"#)
    try b.write(.service, "s", #"{"name":"s","address":"10.32.8.2/12","ports":["81"]}"#)
    try a.write(.policy, "default/p", policy)
    a.meet(b)
    for log in logs {
      let lines = log.all.withLock { $0 }
      #expect(lines.count { $0.hasPrefix("two services") } == 1, "\(lines)")
      #expect(lines.count { $0 == "policy created by \(a.name)" } == 1, "\(lines)")
    }
  }
}

private final class Lines: LogHandler {
  let all = Mutex<[String]>([])
  var logLevel: Logger.Level {
    get { .info }
    set {}
  }
  var metadata: Logger.Metadata {
    get { [:] }
    set {}
  }

  subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { nil }
    set {}
  }

  func log(event: LogEvent) {
    all.withLock { $0.append("\(event.message) by \(event.metadata?["by"] ?? "")") }
  }
}
