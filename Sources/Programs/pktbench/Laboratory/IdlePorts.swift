// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import Foundation
import HostNetwork
import Inet

/// Containers' veths of a host under test, all of whose other ends are in one room and silent.
///
/// They are there to be served, not to be busy.
final class IdlePorts: Sendable {
  /// The host's ends.
  let links: [Link]
  private let netns: LabNamespace

  /// How many are made between two looks at the user.
  static let batch = 100

  /// Makes `count` pairs, all up.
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

  /// Each container says once that it is there, as `weft attach` has it do.
  ///
  /// Returns how many frames that were.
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
  /// Makes pairs whose ends here have neither ARP nor, by the room's default, IPv6.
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

/// Many ports besides the two busy ones.
extension WeftHost {
  /// Opens a port for each of a crowd; returns how many seconds each took.
  func serve(_ crowd: IdlePorts, in run: ScenarioRun) throws -> [Double] {
    let links = crowd.links
    let engine = try engine()
    return try inBatches(of: links.count, in: run) { [self] number in
      try engine.openPort(
        request(links[number], port: WeftHost.crowdPort(number), kind: .station))
    } progress: {
      "\($0) of \(links.count) ports are open"
    }
  }

  /// Has each of a crowd, which is served, send a little, and waits until all of it was received.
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

  /// Asks for the state of each port of a crowd, as a status does; returns seconds for each.
  func inspect(at crowd: IdlePorts, in run: ScenarioRun) throws -> [Double] {
    let engine = try engine()
    return try inBatches(of: crowd.links.count, in: run) { number in
      guard engine.status(of: WeftHost.crowdPort(number)) != nil else {
        throw ScenarioError(.failed, "port \(number) of the crowd is not open")
      }
    } progress: { _ in
      nil
    }
  }

  /// Closes the ports of a crowd; returns how many seconds each took.
  func leave(_ crowd: IdlePorts, in run: ScenarioRun) throws -> [Double] {
    let engine = try engine()
    return try inBatches(of: crowd.links.count, in: run) { number in
      if let error = engine.closePort(WeftHost.crowdPort(number)).first { throw error }
    } progress: {
      "\($0) of \(crowd.links.count) ports are closed"
    }
  }

  /// Does something for each of `count` ports inside of the host's room, and measures each time.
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
