// SPDX-License-Identifier: Apache-2.0

import Foundation
import HostNetwork
import Inet
import Workloads

/// A host under test between a traffic generator and a sink, each in its own network namespace.
///
///     near: near0 ── port0 :host: port1 ── far0 :far
///
/// `port0` is a container port; `port1` is the underlay or another container. Traffic flows from
/// near to far, or the reverse for decapsulation. TX offloads are off except on `port0`, and
/// interfaces send nothing themselves, so only generated frames are counted.
final class ForwardingTestbed: Sendable {
  /// The name of the switch under test, for messages.
  let name: String
  let flows: TrafficProfile
  let host: LabNamespace
  /// The host's end of the container's veth.
  let nearPort: Link
  /// The host's end of the wire, or of the other container's veth.
  let farPort: Link
  private let near: LabNamespace
  private let far: LabNamespace
  private let sink: TrafficSink
  private let generator: TrafficGenerator

  /// The underlay MTU, large enough for an encapsulated 1500-byte packet.
  static let wireMTU = 1600
  static let hostAddress = IPv4Address(bits: 0xC000_0201)
  static let remoteAddress = IPv4Address(bits: 0xC000_0202)
  static let wireMAC = MACAddress(bits: 0x02_00_00_00_02_01)
  static let remoteMAC = MACAddress(bits: 0x02_00_00_00_02_02)
  static let network = VirtualNetwork(bits: 42)

  init(_ name: String, flows: TrafficProfile, generatorCore: Int) throws {
    let near = try LabNamespace("near")
    let host = try LabNamespace("host")
    let far = try LabNamespace("far")
    let isWire = flows.way != .bridge
    (nearPort, farPort) = try host.configure { (netlink) throws(HostNetworkError) in
      let nearOptions = VethOptions(name: "port0", peerName: "near0")
      let nearPort = try netlink.createVethPair(nearOptions, peerIn: near.namespace)
      var farOptions = VethOptions(name: "port1", peerName: "far0")
      farOptions.mac = ForwardingTestbed.wireMAC
      farOptions.peerMAC = ForwardingTestbed.remoteMAC
      if isWire { farOptions.mtu = ForwardingTestbed.wireMTU }
      let farPort = try netlink.createVethPair(farOptions, peerIn: far.namespace)
      try netlink.silence(nearPort)
      if isWire { try netlink.silenceInterface(farPort.name) } else { try netlink.silence(farPort) }
      for port in [nearPort, farPort] { try netlink.change(port.index, .up) }
      return (nearPort, farPort)
    }
    let ends = try [(near, "near0"), (far, "far0")].map { netns, name in
      (netns, name, try netns.configure { (n) throws(HostNetworkError) in try n.raise(name) })
    }
    let (first, last) = flows.way == .decap ? (ends[1], ends[0]) : (ends[0], ends[1])
    let lastIndex = last.2
    sink = try last.0.visit { try TrafficSink(interface: lastIndex) }
    generator = try TrafficGenerator(
      netns: first.0, interface: first.1, flows: flows, core: generatorCore)
    self.name = name
    self.flows = flows
    self.near = near
    self.host = host
    self.far = far
  }

  /// Sends the load and returns the measurement.
  ///
  /// Frames still in flight when the generator stops count for loss accounting but not for the
  /// rate. `dropped` returns the switch's total drops, excluding its two ports. `merged` returns
  /// the frames that it has appended to another frame's packet. `atEnd` is called when the
  /// generator stops.
  func run(
    _ load: OfferedLoad, dropped: () throws -> UInt64, merged: () throws -> UInt64 = { 0 },
    atEnd: () throws -> Void = {}
  ) throws -> Sample {
    var before = try counts(dropped)
    let mergedBefore: UInt64 = try merged()
    before.arrived += mergedBefore
    let processor = ProcessorTimes.now()
    let sent = try generator.run(load)
    let arrived = Int(try sink.count() + merged() - before.arrived)
    let used = processor.flatMap { ProcessorTimes.now()?.since($0).busySeconds }
    try atEnd()
    var after = try settled(dropped)
    let mergedAfter: UInt64 = try merged()
    after.arrived += mergedAfter
    guard mergedAfter == mergedBefore || after.atLastPort == before.atLastPort else {
      throw ScenarioError(
        .failed, "\(name): the wire has dropped packets with an unknown number of frames")
    }
    let known = Int(after.arrived - before.arrived) + Int(after.dropped - before.dropped)
    var sample = Sample(
      frames: arrived, seconds: sent.seconds, cpuSeconds: used, lost: sent.frames - known)
    sample.drops = after.drops(since: before)
    sample.offered = sent.frames
    sample.delivered = Int(after.arrived - before.arrived)
    return sample
  }

  /// Sends one frame per flow and throws unless all arrive intact. `reader` decrypts them if given.
  func prove(reading reader: EncryptedPacketVerifier? = nil) throws {
    let (netns, interface) = flows.way == .decap ? (near, "near0") : (far, "far0")
    let receiver = try netns.visit { try FrameSampler(interface: interface) }
    defer { receiver.close() }
    try sink.redirect(to: receiver.socket)
    try expectEveryFlow(at: receiver, reader)
    try sink.redirect(to: nil)
  }

  private func expectEveryFlow(at receiver: FrameSampler, _ reader: EncryptedPacketVerifier?) throws
  {
    try warmUp(receiver)
    var seen: Set<Int> = []
    var count: Int = 0
    for end in stride(from: 64, through: TrafficProfile.count, by: 64) {
      _ = try generator.run(OfferedLoad(seconds: 5), limit: 64)
      while count < end {
        guard let bytes = receiver.next(seconds: 5) else {
          throw ScenarioError(.unavailable, "\(name): frame \(count) did not arrive")
        }
        let found: [Int?] =
          reader.map { $0.frames(in: bytes)?.map(flows.flow(ofInner:)) ?? [nil] }
          ?? [flows.flow(of: bytes)]
        guard !found.contains(nil) else {
          throw ScenarioError(.failed, "\(name): received data differs from sent data: \(bytes)")
        }
        seen.formUnion(found.compactMap(\.self))
        count += found.count
      }
    }
    guard seen.count == TrafficProfile.count else {
      throw ScenarioError(
        .failed, "\(name): only \(seen.count) of \(TrafficProfile.count) flows arrive")
    }
  }

  /// Sends until frames arrive, which can take a moment on a new port, then waits for them to
  /// drain.
  func warmUp() throws {
    let before = try sink.count()
    for _ in 0..<100 {
      _ = try generator.run(OfferedLoad(seconds: 5), limit: 16)
      Thread.sleep(forTimeInterval: 0.02)
      guard try sink.count() > before else { continue }
      _ = try settled { 0 }
      return
    }
    throw ScenarioError(.unavailable, "\(name): no frame arrives at the far end")
  }

  /// Like `warmUp()`, while frames are redirected to `receiver`.
  private func warmUp(_ receiver: FrameSampler) throws {
    for _ in 0..<100 {
      _ = try generator.run(OfferedLoad(seconds: 5), limit: 16)
      guard receiver.next(seconds: 0.1) != nil else { continue }
      while receiver.next(seconds: 0.1) != nil {}
      return
    }
    throw ScenarioError(.unavailable, "\(name): no frame arrives at the far end")
  }

  private func counts(_ dropped: () throws -> UInt64) throws -> FrameCounts {
    let (first, last, from, to) =
      flows.way == .decap ? (far, host, "far0", "port0") : (near, host, "near0", "port1")
    let atStart = try first.configure { (netlink) throws(HostNetworkError) in
      try netlink.transmitDropped(from)
    }
    let atEnd = try last.configure { (netlink) throws(HostNetworkError) in
      try netlink.transmitDropped(to)
    }
    return FrameCounts(
      arrived: try sink.count(), atSender: atStart, atLastPort: atEnd, between: try dropped())
  }

  /// Waits up to a few seconds for the counters to stop changing, and returns them.
  private func settled(_ dropped: () throws -> UInt64) throws -> FrameCounts {
    var last = try counts(dropped)
    var stillness = 0
    for _ in 0..<200 where stillness < 4 {
      Thread.sleep(forTimeInterval: 0.02)
      let next = try counts(dropped)
      stillness = next == last ? stillness + 1 : 0
      last = next
    }
    return last
  }

  func close() { generator.close() }
}

/// Cumulative delivery and drop counters.
private struct FrameCounts: Equatable {
  var arrived: UInt64
  /// Drops at the generator's veth, at the host's egress port, and inside the host.
  var atSender: UInt64
  var atLastPort: UInt64
  var between: UInt64

  var dropped: UInt64 { atSender + atLastPort + between }

  /// Describes the drops since an earlier snapshot.
  func drops(since earlier: FrameCounts) -> String {
    "at the sender's veth \(atSender - earlier.atSender), "
      + "in the host \(between - earlier.between), "
      + "at its other veth \(atLastPort - earlier.atLastPort)"
  }
}

extension NetlinkSocket {
  /// Disables IPv6 and TX offloads on an interface.
  mutating func silenceInterface(_ name: String) throws(HostNetworkError) {
    try Sysctl("net/ipv6/conf/\(name)/disable_ipv6").set("1")
    try EthtoolOffloads().disableOffloads(of: name)
  }

  /// Brings an interface up with IPv6 disabled. Also disables TX offloads unless `withOffloads`.
  mutating func raise(
    _ name: String, withOffloads: Bool = false
  ) throws(HostNetworkError) -> InterfaceIndex {
    if withOffloads {
      try Sysctl("net/ipv6/conf/\(name)/disable_ipv6").set("1")
    } else {
      try silenceInterface(name)
    }
    let index = try index(of: name)
    try change(index, .up)
    return index
  }
}
