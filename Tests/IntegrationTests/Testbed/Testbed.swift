// SPDX-License-Identifier: Apache-2.0

import Foundation
import Laboratory
import TestSupport
import Testing

/// Two hosts joined by a veth pair and configured as each other's VTEP.
///
/// `run` creates the testbed, checks frame accounting after the test, and cleans up.
final class Testbed {
  let a: TestHost
  let b: TestHost
  private(set) var containersOfA: [TestContainer] = []
  private(set) var containersOfB: [TestContainer] = []

  var containers: [TestContainer] { containersOfA + containersOfB }

  private init() throws {
    a = try TestHost(.a)
    b = try TestHost(.b)
    try Self.connect((a.namespace, .a), (b.namespace, .b))
  }

  /// Runs a test with two started hosts that have `count` containers each.
  ///
  /// `configure` can replace the configuration files. Disable `waitsForEndpoints` if it adds
  /// unreachable endpoints.
  static func run(
    containers count: Int, datapath: String? = nil, configure: (Testbed) throws -> Void = { _ in },
    waitsForEndpoints: Bool = true, _ test: (Testbed) throws -> Void
  ) throws {
    try requireRoot()
    let bed = try Testbed()
    defer { bed.stop() }
    do {
      if let datapath { for host in [bed.a, bed.b] { try host.choose(datapath: datapath) } }
      try configure(bed)
      for host in [bed.a, bed.b] { try host.start() }
      if waitsForEndpoints {
        for host in [bed.a, bed.b] { try host.waitUntilResolved() }
      }
      try bed.attach(count)
      try test(bed)
      for host in [bed.a, bed.b] where host.weftd != nil { try expectBalance(host) }
    } catch {
      bed.tellLogs()
      throw error
    }
  }

  /// Runs a test with weftd on host A and kernel VXLAN on host B, with one container each.
  ///
  /// `finishesFrames` disables checksum and segmentation offloads.
  static func runWithKernel(
    finishesFrames: Bool = true, datapath: String? = nil,
    _ test: (_ host: TestHost, _ kernel: KernelHost, _ pair: (TestContainer, TestContainer)) throws
      -> Void
  ) throws {
    try requireRoot()
    let host = try TestHost(.a)
    if let datapath { try host.choose(datapath: datapath) }
    let kernel = try KernelHost(.b)
    try connect((host.namespace, .a), (kernel.namespace, .b), finishesFrames: finishesFrames)
    let pair = (try TestContainer(1), try TestContainer(2))
    defer { host.stop() }
    do {
      try host.start()
      try host.attach(pair.0)
      try kernel.start()
      try kernel.attach(pair.1, finishesFrames: finishesFrames)
      try host.waitUntilResolved()
      try test(host, kernel, pair)
      try expectBalance(host)
    } catch {
      Issue.record("weftd says:\n\(host.weftd?.errors ?? "nothing: it does not run")")
      throw error
    }
  }

  /// Recreates the underlay link after a test has deleted it.
  func connect() throws { try Self.connect((a.namespace, .a), (b.namespace, .b)) }

  /// Creates a veth pair with both ends named `eth0`. `finishesFrames` disables its offloads.
  private static func connect(
    _ left: (TestNamespace, TestHost.Place), _ right: (TestNamespace, TestHost.Place),
    finishesFrames: Bool = true
  ) throws {
    try left.0.host.connect(
      "eth0", "\(left.1.address)/24", to: right.0.host, "eth0", "\(right.1.address)/24")
    for end in [left.0, right.0] where finishesFrames { try end.disableOffloads(of: "eth0") }
  }

  private func attach(_ count: Int) throws {
    for number in 1...max(1, count) where count > 0 {
      containersOfA.append(try TestContainer(number))
      containersOfB.append(try TestContainer(100 + number))
    }
    for container in containersOfA { try a.attach(container) }
    for container in containersOfB { try b.attach(container) }
  }

  private func stop() {
    for host in [a, b] { host.stop() }
    for container in containers { container.namespace.delete() }
  }

  /// Records both daemons' logs as test issues.
  private func tellLogs() {
    for host in [a, b] {
      let text = host.weftd?.errors ?? "nothing: it does not run"
      Issue.record("weftd on host \(host.place.name) says:\n\(text)")
    }
  }

  /// Expects the frame counters to balance, with no frames held, once traffic stops.
  static func expectBalance(
    _ host: TestHost, sourceLocation: SourceLocation = #_sourceLocation
  ) throws {
    var imbalance: String?
    var deadline = PollingDeadline(interval: .milliseconds(100))
    repeat {
      imbalance = try host.status().imbalance
      if imbalance == nil { return }
    } while deadline.pause()
    Issue.record(
      "accounts of host \(host.place.name): \(imbalance ?? "")", sourceLocation: sourceLocation)
  }

  /// Throws unless running as root, because a skipped test would look like a pass.
  static func requireRoot() throws {
    guard geteuid() == 0 else {
      throw TestbedError("integration tests make network namespaces: run them as root")
    }
  }
}
