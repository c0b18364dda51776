// SPDX-License-Identifier: Apache-2.0

import Inet
import Testing

@testable import HostNetwork

struct ProcNetTests {
  @Test func theGroupsOfOneInterfaceAreRead() {
    let igmp = """
      Idx\tDevice    : Count Querier\tGroup    Users Timer\tReporter
      1\tlo        :     1      V3
      \t\t\t\t010000E0     1 0:00000000\t\t0
      12\tethwe     :     2      V3
      \t\t\t\t030201EF     1 0:00000000\t\t0
      """
    let igmp6 = """
      1    lo              ff020000000000000000000000000001     1 0000000C 0
      12   ethwe           ff050000000000000000000000001234     1 00000004 0
      """
    let groups = JoinedGroups.parse(igmp: igmp, igmp6: igmp6, of: InterfaceIndex(rawValue: 12))
    #expect(groups.map(\.description).sorted() == ["239.1.2.3", "ff05::1234"])
  }

  @Test func theOverflowsOfAllProcessorsAreAdded() {
    let text =
      "entries  allocs table_fulls\n00000400 00000001 0000000a\n00000400 00000002 00000001\n"
    let usage = NeighbourTableUsage(text, setting: "")
    #expect(usage?.entryCount == 1024 && usage?.overflowCount == 11)
    #expect(NeighbourTableUsage("entries allocs\n1 2\n", setting: "") == nil)
  }
}
