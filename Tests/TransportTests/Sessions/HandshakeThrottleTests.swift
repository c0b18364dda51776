// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import TestSupport
import Testing

@testable import Transport

@Suite struct HandshakeThrottleTests {
  private func source(_ number: Int) -> UnderlayAddress {
    UnderlayAddress(bits: 0x0A00_0000 + UInt32(number))
  }

  @Test func floodLeavesRoomForAHostThatFinishesItsHandshakes() {
    var throttle = HandshakeThrottle()
    var (flood, host) = (0, 0)
    for millisecond in 0..<70_000 {
      let now = MeshInstant(nanoseconds: UInt64(millisecond) * 1_000_000)
      if throttle.admit(source(millisecond % 256), now: now) { flood += 1 }
      if millisecond % 1000 == 0, throttle.admit(source(999), now: now) {
        host += 1
        throttle.recordSuccess(of: source(999))
      }
    }
    // Two attempts for each source, the shared burst, and 20 a second.
    #expect(flood <= 512 + 64 + 70 * 20 && host == 70)
  }

  @Test func anIPv6SiteIsOneSource() {
    var throttle = HandshakeThrottle()
    for subnet in 0..<UInt64(1000) {
      let address = UnderlayAddress(IPv6Address(high: 0x2001_0DB8_0001_0000 + subnet, low: 1))
      _ = throttle.admit(address, now: MeshInstant(nanoseconds: 1))
    }
    #expect(throttle.sourceCount == 1)
  }

  @Test func numberOfRememberedSourcesIsBounded() {
    var throttle = HandshakeThrottle()
    let admitted = (0..<40_000).count {
      throttle.admit(source($0), now: MeshInstant(nanoseconds: 1))
    }
    #expect(admitted == 1024 && throttle.sourceCount <= 2 * HandshakeThrottle.sourceCountMax)
  }
}
