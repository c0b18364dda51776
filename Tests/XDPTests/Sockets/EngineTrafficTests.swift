// SPDX-License-Identifier: Apache-2.0

import CXDP
import Forwarding
import Foundation
import Glibc
import Inet
import Testing
import XDP

@testable import Dataplane

/// Engine tests on veth pairs: many idle ports, and fewer queues than workers.
@Suite(.enabled(if: isRoot, rootComment))
struct EngineTrafficTests {
  @Test(.timeLimit(.minutes(5))) func silentPortsAreLeftToTheKernelAndComeBackWithAFrame()
    async throws
  {
    try await inNewNamespace {
      let count = 20
      let lab = try EngineLab(ports: count, queues: 1, cores: [0])
      defer { lab.engine.stop() }
      let table = lab.engine.hosts[0].channels.ports
      let kept = PortTable.polledCountMin
      for round in 1...3 {
        let areWatched = eventually { table.watchedCount == count - kept }
        #expect(areWatched, "round \(round): \(table.watchedCount) are watched")
        for number in 0..<count {
          try FrameSender("far\(number)").send(lab.frame(flow: 0, to: (number + 1) % count))
          let hasArrived = eventually { lab.received(number) == UInt64(round) }
          #expect(hasArrived, "round \(round): port \(number) did not receive its frame")
        }
        #expect(eventually { lab.sent == UInt64(round * count) })
      }
      // Floods also reach idle ports, which then become idle again.
      try FrameSender("far0").send(lab.frame(flow: 0, to: 999))
      #expect(eventually { lab.sent == UInt64(3 * count + count - 1) })
      let isWatched = eventually { table.watchedCount == count - kept }
      #expect(isWatched)
      let account = try #require(lab.engine.account())
      #expect(account.isBalanced && account.received == UInt64(3 * count + 1))
      // Idle ports can be closed.
      for number in 0..<count { #expect(lab.engine.closePort(PortIndex(UInt16(number))) == []) }
      #expect(table.watchedCount == 0 && table.polledCount == 0)
    }
  }

  @Test(.timeLimit(.minutes(5))) func whatAnInterfaceDropsIsCounted() async throws {
    try await inNewNamespace {
      let lab = try EngineLab(ports: 2, queues: 1, cores: [0])
      defer { lab.engine.stop() }
      let sender = try FrameSender("far0")
      try sender.send(lab.frame(flow: 0, to: 1))
      #expect(eventually { lab.sent == 1 } && lab.dropped(1) == 0)
      try run("ip link set far1 down")
      for flow in 0..<20 { try sender.send(lab.frame(flow: flow, to: 1)) }
      #expect(eventually { lab.sent == 21 }, "\(lab.sent) of 21 were sent")
      #expect(eventually { lab.dropped(1) == 20 }, "\(lab.dropped(1)) of 20 were counted")
    }
  }

  /// Some NICs have fewer TX than RX queues. Frames on an RX-only queue's TX ring are never sent.
  @Test(
    .timeLimit(.minutes(5)),
    arguments: [QueueCounts(receive: 1, transmit: 1), .init(receive: 2, transmit: 1)])
  func workerWithoutAQueueToSendByHandsFramesToTheOneThatHasIt(
    queues: QueueCounts
  ) async throws {
    try await inNewNamespace {
      // Port 0 has a queue per worker; port 1 has a single TX queue.
      let lab = try EngineLab(ports: 2, queues: 2, cores: [0, 0], lastPort: queues)
      defer { lab.engine.stop() }
      let sender = try FrameSender("far0")
      let frames = 200
      for flow in 0..<frames {
        try sender.send(lab.frame(flow: flow, to: 1))
        usleep(200)
      }
      #expect(eventually { lab.sent == UInt64(frames) }, "\(lab.sent) of \(frames) were sent")
      #expect(eventually { lab.arrived(1) == frames }, "\(lab.arrived(1)) of \(frames) arrived")
      let account = try #require(lab.engine.account())
      #expect(account.isBalanced && account.received == UInt64(frames))
      #expect(account.handedOver > 0 && account.handedOver == account.takenOver)
      #expect(account.dropped.allSatisfy { $0 == 0 })
      #expect(lab.engine.closePort(PortIndex(1)) == [])
      for flow in 0..<8 { try sender.send(lab.frame(flow: flow, to: 1)) }
      #expect(eventually { lab.engine.account()?.dropped(.portGone) == 8 })
    }
  }

  /// `virtio_net` adds a queue per core when an XDP program is attached.
  @Test(.timeLimit(.minutes(5))) func queuesThatComeWithTheProgramAreBoundAsWell() async throws {
    try await inNewNamespace {
      let lab = try EngineLab(ports: 1, queues: 2, cores: [0])
      defer { lab.engine.stop() }
      #expect(lab.engine.closePort(PortIndex(0)) == [])
      let index = try interfaceIndex("near0")
      var port = PortRequest(
        port: PortIndex(0), kind: .underlay, interface: "near0", interfaceIndex: index,
        queues: QueueCounts(receive: 1, transmit: 1), frameLengthMax: 1514)
      port.recount = {
        (try? attached(index).id) ?? 0 == 0 ? nil : QueueCounts(receive: 2, transmit: 1)
      }
      try lab.engine.openPort(port)
      let state = try #require(lab.engine.status(of: port.port))
      #expect(state.queueCount == 2 && state.transmitQueueCount == 1)
      // An excessive queue count fails and leaves no program attached.
      #expect(lab.engine.closePort(port.port) == [])
      port.recount = { QueueCounts(receive: 5000, transmit: 1) }
      let error = #expect(throws: EngineFailure.self) { try lab.engine.openPort(port) }
      #expect(error?.mayFollowAttach == true)
      #expect(try attached(index).id == 0)
    }
  }
}

/// An engine on the near ends of veth pairs near0–far0, near1–far1, …, with one MAC entry per port.
final class EngineLab: Sendable {
  let engine: Engine
  private let portCount: Int

  init(ports: Int, queues: Int, cores: [Int], lastPort: QueueCounts? = nil) throws {
    portCount = ports
    let memory = try SnapshotMemory(pageCount: 64, entryCountMax: 64)
    var writer = try SnapshotWriter(memory: memory, seed: 1)
    for number in 0..<ports {
      let location = Location(PortIndex(UInt16(number)))
      let isStored = writer.setStation(
        EngineLab.station(number), MACTableEntry(location: location, entry: UInt32(number)))
      try #require(isStored)
    }
    let hasLists = writer.setFlood(
      ports: (0..<ports).map { PortIndex(UInt16($0)) }, endpoints: [])
    let isPublished = writer.publish()
    try #require(hasLists && isPublished)
    engine = try Engine(
      options: Engine.Options(cores: cores, idle: .adaptive, frameCount: 4096), snapshot: memory)
    for number in 0..<ports {
      let usual = QueueCounts(receive: queues, transmit: queues)
      let own = number == ports - 1 ? lastPort ?? usual : usual
      let near = "numrxqueues \(own.receive) numtxqueues \(own.transmit)"
      let far = "numrxqueues \(own.transmit) numtxqueues \(own.receive)"
      try run("ip link add near\(number) \(near) type veth peer name far\(number) \(far)")
      for end in ["near", "far"] { try run("ip link set \(end)\(number) up") }
      try engine.openPort(
        PortRequest(
          port: PortIndex(UInt16(number)), kind: .station, interface: "near\(number)",
          interfaceIndex: try interfaceIndex("near\(number)"), queues: own,
          frameLengthMax: 1514))
    }
  }

  private static func station(_ number: Int) -> MACAddress {
    MACAddress(bits: 0x02_00_00_00_01_00 + UInt64(number))
  }

  /// An IPv4 UDP frame of one of many flows from station 0 to another.
  func frame(flow: Int, to station: Int) -> [UInt8] {
    var bytes: [UInt8] = [2, 0, 0, 0, UInt8(1 + station >> 8), UInt8(station & 255)]
    bytes += [2, 0, 0, 0, 1, 0, 8, 0]
    bytes += [0x45, 0, 0, 46, 0, 0, 0x40, 0, 64, 17, 0, 0, 10, 0, 0, 1, 10, 0, 0, 2]
    bytes += [UInt8(flow >> 8), UInt8(flow & 255), 0x20, 0, 0, 26, 0, 0]
    return bytes + [UInt8](repeating: 7, count: 18)
  }

  func received(_ number: Int) -> UInt64 {
    engine.status(of: PortIndex(UInt16(number)))?.counters[PortCounter.receivedFrames.rawValue] ?? 0
  }

  /// Returns the RX packet count of the port's veth peer.
  func arrived(_ number: Int) -> Int {
    let text = try? String(
      contentsOfFile: "/proc/thread-self/net/dev", encoding: .utf8)
    let line = text?.split(separator: "\n").first { $0.contains("far\(number):") }
    let columns = line?.split(separator: ":").last?.split(separator: " ") ?? []
    return columns.count > 1 ? Int(columns[1]) ?? -1 : -1
  }

  func dropped(_ number: Int) -> UInt64 {
    engine.status(of: PortIndex(UInt16(number)))?.counters[PortCounter.droppedFrames.rawValue] ?? 0
  }

  var sent: UInt64 { engine.account()?.sent ?? 0 }
}

extension Engine {
  /// Sums all workers' accounting. Returns nil if the counters cannot be read consistently.
  func account() -> FrameAccounting? {
    var sum: FrameAccounting?
    for worker in 0..<workerCount {
      guard let values = counters(of: worker) else { return nil }
      let account = FrameAccounting(values: values)
      sum = sum.map { $0 + account } ?? account
    }
    return sum
  }
}
