// SPDX-License-Identifier: Apache-2.0

import CPrograms
import Forwarding
import Glibc
import Testing

@testable import FastPath

/// The time that the tc programs read, in nanoseconds.
func coarseTime() -> UInt64 {
  var time = timespec()
  _ = unsafe clock_gettime(CLOCK_MONOTONIC_COARSE, &time)
  return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
}

/// Simulated time for the deadlines with which the tc programs keep a port's flows in order.
///
/// The kernel's clock cannot be replaced, so `advance` rewrites each deadline to the far future or
/// the past. Create the clock before the first punt, and advance it before each later frame.
final class OrderClock {
  /// `ORDER_NANOSECONDS`.
  private static let wait: UInt64 = 100_000_000
  private static let past: UInt64 = 1

  /// Words 1 and 2 of a value are `end` and `drain_end`.
  private let flows: BPFMapHandle<UInt32, SIMD4<UInt64>>
  private let ports: BPFMapHandle<UInt32, cprograms_port_timers>
  private let port: UInt32
  private var usedSlots: [UInt32] = []
  private var deadlines: [String: UInt64] = [:]
  private var now: UInt64 = 0
  private var lastAdvance = coarseTime()

  init(_ bench: FastPathBench, at port: PortIndex) {
    flows = bench.programs.map("last_punted")
    ports = bench.programs.map("port_timers")
    self.port = UInt32(port.number)
  }

  func advance(milliseconds: UInt64 = 0) throws {
    let later = now + milliseconds * 1_000_000
    if usedSlots.isEmpty { usedSlots = (0..<UInt32(8192)).filter { flows[$0] != .zero } }
    for slot in usedSlots {
      var flow = try #require(flows[slot])
      for word in 1...2 { flow[word] = rewritten(flow[word], named: "\(slot) \(word)", at: later) }
      flows[slot] = flow
    }
    var timers = try #require(ports[port])
    timers.order_end = rewritten(timers.order_end, named: "port", at: later)
    ports[port] = timers
    (now, lastAdvance) = (later, coarseTime())
  }

  private func rewritten(_ deadline: UInt64, named name: String, at time: UInt64) -> UInt64 {
    guard deadline > Self.past else { return deadline }
    if deadline != .max {
      let setAt = deadline - Self.wait
      #expect(lastAdvance <= setAt && setAt <= coarseTime(), "a flow waits for 100 ms")
      deadlines[name] = now + Self.wait
    }
    return time < deadlines[name, default: 0] ? .max : Self.past
  }
}
