// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// Checks that a two-host mesh keeps working while a third host attacks it.
  @Suite struct HostilePeerTests {
    @Test(.timeLimit(.minutes(5))) func wrongIntroductionsAreRefusedWithTheirReasons() throws {
      try AttackTestbed.run { siege in
        // The silent client times out while the other clients run.
        let mute = try siege.start("mute")
        for (role, count) in [("garbage", 60), ("lengths", 5), ("introductions", 4)] {
          try siege.wait(for: try siege.start(role, "\(count)"))
        }
        try siege.wait(for: try siege.start("leavers", "20"), mute)
        let expected: [(reason: String, count: UInt64)] = [
          // Per round of handshakes: eight malformed, one too long, one with a wrong version, one
          // with a password.
          ("not_weave", 60), ("too_long", 5 * 4 + 4), ("features", 4 * 8), ("version", 4),
          ("password", 4), ("closed", 20), ("slow", 1),
        ]
        try eventually("all are refused", within: .seconds(20)) {
          try siege.refused("closed") >= 20
        }
        for (reason, count) in expected { #expect(try siege.refused(reason) == count, "\(reason)") }
        #expect(try siege.host.status().mesh?.terminations == 0)
      }
    }

    @Test(.timeLimit(.minutes(5))) func crowdsOfStrangersLeaveRoomForOthers() throws {
      try AttackTestbed.run { siege in
        let slow = try siege.start("slow", "300", "15")
        try siege.wait(for: try siege.start("crowd", "1000", "5"))
        // A legitimate peer can still connect.
        try siege.wait(for: try siege.start("guest"), slow)
        // Accepts are limited to 20 per second, with few pending connections per host.
        #expect(try siege.refused("crowded") >= 50)
        try eventually("the guest has left") {
          try siege.host.status().mesh?.terminations == 1
        }
      }
    }

    @Test(.timeLimit(.minutes(5))) func peersThatLieAreEndedAndForgotten() throws {
      try AttackTestbed.run { siege in
        let member = try siege.start("member", "2000")
        try siege.wait(for: try siege.start("datagrams", "20000"))
        try siege.wait(for: member)
        try eventually("invented peers are forgotten", within: .seconds(30)) {
          try siege.host.status().mesh?.peers == 2 && siege.other.status().mesh?.peers == 2
        }
        // Seven protocol violators, the sender of an unfinished message, and the topology forger.
        #expect(try siege.host.status().mesh?.terminations == 9)
      }
    }
  }
}
