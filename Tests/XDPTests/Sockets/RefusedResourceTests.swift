// SPDX-License-Identifier: Apache-2.0

import Dispatch
import Forwarding
import Glibc
import Inet
import Tables
import TestSupport
import Testing
import XDP

@testable import Dataplane

/// Resource exhaustion produces actionable errors and leaks nothing. Limits are per process, so
/// each test runs in a subprocess.
@Suite(.enabled(if: isRoot, rootComment))
struct RefusedResourceTests {
  @Test func memoryThatMayNotBeLockedIsRefusedWithWhatToDo() async {
    await #expect(processExitsWith: .success) {
      try await onOwnThread {
        try limit(__RLIMIT_MEMLOCK, to: 64 << 10)
        try giveUp([.lockMemory, .raiseLimits])
        for _ in 0..<3 {
          let memory = try MappedMemory(length: 64 * 4096, name: "weft-test")
          let error = #expect(throws: XDPError.self) { _ = try UMEM(memory: memory) }
          #expect(error?.number == ENOBUFS)
          for advice in ["CAP_IPC_LOCK", "LimitMEMLOCK", "ulimit -l"] {
            #expect(error?.description.contains(advice) == true, "\(advice)")
          }
        }
        // A smaller allocation still succeeds.
        _ = try UMEM(memory: try MappedMemory(length: 8 * 4096, name: "weft-test"))
      }
    }
  }

  @Test func limitOfLockedMemoryIsRaisedAsFarAsItMayBe() async {
    await #expect(processExitsWith: .success) {
      try await onOwnThread {
        try limit(__RLIMIT_MEMLOCK, to: 64 << 10, isFinal: false)
        try giveUp([.lockMemory, .raiseLimits])
        _ = try UMEM(memory: try MappedMemory(length: 64 * 4096, name: "weft-test"))
      }
    }
  }

  /// A UMEM is re-registered when its last socket closes. A failure then must not be permanent.
  @Test func memoryThatCouldNotBeRegisteredAnewIsTriedAgain() async {
    await #expect(processExitsWith: .success) {
      try await inNewNamespace {
        try makePair()
        let limits = try DescriptorLimit()
        let umem = try UMEM(memory: try MappedMemory(length: 16 * 4096, name: "weft-test"))
        let options = XDPSocket.Options(interface: "left", queue: 0, ringCapacity: 16)
        let socket = try XDPSocket(umem: umem, options: options)
        // The UMEM's memfd uses the only allowed descriptor.
        try limits.allow(1)
        socket.close()
        let error = #expect(throws: XDPError.self) {
          _ = try XDPSocket(umem: umem, options: options)
        }
        #expect(error?.number == EMFILE, "\(String(describing: error))")
        try limits.lift()
        #expect(eventually { (try? XDPSocket(umem: umem, options: options)) != nil })
      }
    }
  }

  @Test(.timeLimit(.minutes(5))) func everyRefusedDescriptorIsAnErrorAndLeavesNoneOpen() async {
    await #expect(processExitsWith: .success) {
      try await inNewNamespace {
        try makePair()
        try run("ip link set lo up")
        let snapshot = try SnapshotMemory(pageCount: 64, entryCountMax: 64)
        let index = try interfaceIndex("left")
        let limits = try DescriptorLimit()
        var refusals = 0
        while refusals < 200 {
          try limits.allow(refusals)
          let refusal = openEverything(snapshot, index)
          try limits.lift()
          #expect(limits.openCount == limits.openCountBefore, "after \(refusals) were given")
          guard let refusal else { break }
          #expect(refusal.description.contains("ulimit -n"), "\(refusal)")
          refusals += 1
        }
        #expect(refusals > 20 && refusals < 200, "\(refusals) were refused")
      }
    }
  }

  /// RLIMIT_FSIZE also limits shared memory, so sweep it across the allocation sizes.
  @Test func everyRefusedMemoryIsAnErrorAndLeavesNothingOpen() async {
    await #expect(processExitsWith: .success) {
      let snapshot = try SnapshotMemory(pageCount: 64, entryCountMax: 64)
      let limits = try DescriptorLimit()
      var refusals = 0
      for shift in 12..<24 {
        try limit(RLIMIT_FSIZE, to: 1 << shift, isFinal: false)
        let result = Result { () throws(EngineFailure) in
          try Engine(
            options: Engine.Options(cores: [0, 0], idle: .adaptive, frameCount: 1024),
            snapshot: snapshot
          ).stop()
        }
        try limit(RLIMIT_FSIZE, to: nil)
        #expect(limits.openCount == limits.openCountBefore)
        guard case .failure(let error) = result else { continue }
        refusals += 1
        #expect(error.description.contains("LimitFSIZE"), "\(error)")
      }
      // The handoff memory takes slightly more than 4 MiB.
      #expect(refusals == 11)
    }
  }
}

/// Starts an engine, opens each kind of port and stops it. Returns any error.
private func openEverything(_ snapshot: SnapshotMemory, _ index: UInt32) -> EngineFailure? {
  do throws(EngineFailure) {
    var options = Engine.Options(cores: [0, 0], idle: .adaptive, frameCount: 1024)
    options.underlayMode = .generic
    options.stationMode = .generic
    let engine = try Engine(options: options, snapshot: snapshot)
    defer { engine.stop() }
    for kind in [PortKind.underlay, .station] {
      let port = PortRequest(
        port: PortIndex(1), kind: kind, interface: "left", interfaceIndex: index,
        queues: QueueCounts(receive: 1, transmit: 1), frameLengthMax: 1514)
      try engine.openPort(port)
      engine.closePort(port.port)
    }
    try engine.openSockets(
      UDPUnderlayPortRequest(
        port: PortIndex(2), address: UnderlayAddress(bits: 0x7F00_0001), udpPorts: [4789, 6784]))
    return nil
  } catch {
    return error
  }
}

/// Limits how many more descriptors this process can open.
private final class DescriptorLimit {
  let openCountBefore: Int
  private let highest: CInt

  /// Fills gaps in the descriptor table so that the limits are exact.
  init() throws {
    // Shortly after the process starts, a thread of Dispatch opens a timerfd. Once a timer has
    // fired, that descriptor exists and cannot be mistaken for a leak.
    let fired = DispatchSemaphore(value: 0)
    DispatchQueue.global().asyncAfter(deadline: .now() + .milliseconds(1)) { fired.signal() }
    fired.wait()

    let open = try DescriptorLimit.openNumbers()
    let highest = open.max() ?? 2
    while true {
      let number = unsafe Glibc.open("/dev/null", O_RDONLY | O_CLOEXEC)
      guard number >= 0 else { throw TestFailure.errno("open") }
      guard number < highest else {
        _ = Glibc.close(number)
        break
      }
    }
    self.highest = highest
    openCountBefore = try DescriptorLimit.openNumbers().count
  }

  var openCount: Int { (try? DescriptorLimit.openNumbers().count) ?? -1 }

  func allow(_ count: Int) throws { try set(rlim_t(Int(highest) + 1 + count)) }

  func lift() throws { try set(1024) }

  private func set(_ count: rlim_t) throws {
    var limit = rlimit(rlim_cur: count, rlim_max: 1024)
    guard unsafe setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else {
      throw TestFailure.errno("setrlimit")
    }
  }

  private static func openNumbers() throws -> [CInt] {
    (0..<1024).filter { fcntl($0, F_GETFD) >= 0 }
  }
}

/// Sets a soft limit, and the hard limit too if `isFinal`. Nil raises the soft limit to the hard
/// limit.
private func limit(
  _ resource: __rlimit_resource, to bytes: rlim_t?, isFinal: Bool = true
) throws {
  let number = __rlimit_resource_t(resource.rawValue)
  var limit = rlimit()
  guard unsafe getrlimit(number, &limit) == 0 else { throw TestFailure.errno("getrlimit") }
  limit.rlim_cur = bytes ?? limit.rlim_max
  if bytes != nil && isFinal { limit.rlim_max = limit.rlim_cur }
  guard unsafe setrlimit(number, &limit) == 0 else { throw TestFailure.errno("setrlimit") }
}

/// Values from linux/capability.h.
private enum Capability: UInt32 {
  case lockMemory = 14
  case raiseLimits = 24
}

/// Drops capabilities of the calling thread.
private func giveUp(_ capabilities: [Capability]) throws {
  typealias Call =
    @convention(c) (UnsafeMutablePointer<UInt32>, UnsafeMutablePointer<UInt32>) -> CInt
  // Version 3: the calling thread; effective, permitted and inheritable, each in two halves.
  var header: [UInt32] = [0x2008_0522, 0]
  var sets = [UInt32](repeating: 0, count: 6)
  let get = unsafe unsafeBitCast(try function("capget"), to: Call.self)
  guard unsafe get(&header, &sets) == 0 else { throw TestFailure.errno("capget") }
  for capability in capabilities {
    for place in 0..<3 { sets[place] &= ~(1 << capability.rawValue) }
  }
  let set = unsafe unsafeBitCast(try function("capset"), to: Call.self)
  guard unsafe set(&header, &sets) == 0 else { throw TestFailure.errno("capset") }
}
