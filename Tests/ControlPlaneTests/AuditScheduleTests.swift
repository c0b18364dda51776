// SPDX-License-Identifier: Apache-2.0

import Components
import HostNetwork
import Testing

struct AuditScheduleTests {
  @Test func auditsFollowAChangeAndAreOtherwiseRare() {
    var schedule = AuditSchedule()
    let due = (1...70).filter { second in
      if second == 62 {
        schedule.observe(.hostChanged([.filterChanged(InterfaceIndex(rawValue: 2))]))
      }
      schedule.observe(.second)
      return schedule.isDue
    }
    #expect(due == [1, 2, 3, 4, 5, 30, 60, 62, 63, 64, 65, 66])
  }
}
