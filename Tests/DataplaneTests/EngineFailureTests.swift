// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import Glibc
import Testing
import XDP

@Suite struct EngineFailureTests {
  @Test func whatFailsAfterTheProgramIsAttachedSaysSo() {
    let busy = XDPError(call: "binding", number: EBUSY, subject: "queue 0 of eth0")
    let after: [EngineFailure] = [.socket(busy), .workerUnresponsive(0), .tooManyPorts(limit: 8)]
    #expect(after.map(\.mayFollowAttach) == [true, true, true])
  }

  @Test func interfaceThatWasLeftAloneMayBeTriedAgainAtOnce() {
    #expect(!EngineFailure.thread(core: 0, number: EAGAIN).mayFollowAttach)
  }
}
