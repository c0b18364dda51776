// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import Foundation
import HostNetwork
import Inet
import Workloads

/// Idle veth pairs that simulate many containers on a host. Their peers share one namespace.
final class IdlePorts: Sendable {
  /// The host's ends.
  let links: [Link]
  private let netns: LabNamespace

  /// The number of ports handled between checks for interruption.
  static let batch = 100

  /// Creates `count` veth pairs and brings them up.
  init(_ count: Int, at host: LabNamespace, in run: ScenarioRun) throws {
    let netns = try LabNamespace("crowd")
    for place in [host, netns] {
      _ = try place.configure { (_) throws(HostNetworkError) in
        try Sysctl("net/ipv6/conf/default/disable_ipv6").set("1")
      }
    }
    let started = Stopwatch.now
    var links: [Link] = []
    for first in stride(from: 0, to: count, by: IdlePorts.batch) {
      try run.check()
      let numbers = first..<min(first + IdlePorts.batch, count)
      links += try host.configure { (netlink) throws(HostNetworkError) in
        try netlink.makePairs(numbers, peersIn: netns)
      }
      let seconds = Double(Stopwatch.now - started) / 1e9
      run.report("\(links.count) of \(count) pairs are made" + String(format: ", %.1f s", seconds))
    }
    try netns.configure { (netlink) throws(HostNetworkError) in
      for link in try netlink.links() { try netlink.change(link.index, .up) }
    }
    self.links = links
    self.netns = netns
  }

  /// Sends gratuitous ARP from each container, as `weft attach` does. Returns the frame count.
  func announce() throws -> Int {
    try netns.configure { (netlink) throws(HostNetworkError) in
      let ends = try netlink.links().filter { $0.name != "lo" }
      for (number, end) in ends.enumerated() {
        try GratuitousARP.announce(
          IPv4Address(bits: 0x0A40_0000 + UInt32(number)),
          at: MACAddress(bits: 0x02_00_00_02_00_00 + UInt64(number)), on: end.index)
      }
      return ends.count * GratuitousARP.count
    }
  }
}

extension NetlinkSocket {
  /// Creates veth pairs with ARP disabled on the local ends. IPv6 is off by the namespace's
  /// default.
  fileprivate mutating func makePairs(
    _ numbers: Range<Int>, peersIn netns: LabNamespace
  ) throws(HostNetworkError) -> [Link] {
    var changes = LinkChanges.up
    changes.isARPOn = false
    var links: [Link] = []
    for number in numbers {
      let options = VethOptions(name: "crowd\(number)", peerName: "c\(number)")
      let link = try createVethPair(options, peerIn: netns.namespace)
      try change(link.index, changes)
      links.append(link)
    }
    return links
  }
}

extension InProcessWeftHost {
  /// Opens a data plane port for each idle veth. Returns the seconds taken per port.
  func serve(_ crowd: IdlePorts, in run: ScenarioRun) throws -> [Double] {
    let links = crowd.links
    let engine = try engine()
    return try inBatches(of: links.count, in: run) { [self] number in
      try engine.openPort(
        request(links[number], port: InProcessWeftHost.crowdPort(number), kind: .station))
    } progress: {
      "\($0) of \(links.count) ports are open"
    }
  }

  /// Sends gratuitous ARP on every idle port and waits until the worker has received all of it.
  func handle(_ crowd: IdlePorts, in run: ScenarioRun) throws {
    let before = FrameAccounting(values: try counters()).received
    let wanted = try before + UInt64(crowd.announce())
    for _ in 0..<1000 {
      guard FrameAccounting(values: try counters()).received < wanted else { return }
      try run.wait(seconds: 0.03)
    }
    let received = FrameAccounting(values: try counters()).received
    throw ScenarioError(
      .failed, "the ports got \(received - before) of \(wanted - before) frames sent to them")
  }

  /// Queries each idle port's status. Returns the seconds taken per port.
  func inspect(at crowd: IdlePorts, in run: ScenarioRun) throws -> [Double] {
    let engine = try engine()
    return try inBatches(of: crowd.links.count, in: run) { number in
      guard engine.status(of: InProcessWeftHost.crowdPort(number)) != nil else {
        throw ScenarioError(.failed, "port \(number) of the crowd is not open")
      }
    } progress: { _ in
      nil
    }
  }

  /// Closes the idle ports. Returns the seconds taken per port.
  func leave(_ crowd: IdlePorts, in run: ScenarioRun) throws -> [Double] {
    let engine = try engine()
    return try inBatches(of: crowd.links.count, in: run) { number in
      if let error = engine.closePort(InProcessWeftHost.crowdPort(number)).first { throw error }
    } progress: {
      "\($0) of \(crowd.links.count) ports are closed"
    }
  }

  /// Runs and times `body` for each port index, in the host's network namespace.
  private func inBatches(
    of count: Int, in run: ScenarioRun, _ body: @escaping @Sendable (Int) throws -> Void,
    progress: (Int) -> String?
  ) throws -> [Double] {
    var times: [Double] = []
    for first in stride(from: 0, to: count, by: IdlePorts.batch) {
      try run.check()
      let numbers = first..<min(first + IdlePorts.batch, count)
      let batch = try options.netns.visit {
        try numbers.map { number in
          let started = Stopwatch.now
          try body(number)
          return Double(Stopwatch.now - started) / 1e9
        }
      }
      times += batch
      guard let line = progress(times.count) else { continue }
      let each = batch.reduce(0, +) / Double(batch.count) * 1e3
      run.report(line + String(format: ", the last %d in %.2f ms each", batch.count, each))
    }
    return times
  }

  private static func crowdPort(_ number: Int) -> PortIndex { PortIndex(UInt16(2 + number)) }
}
