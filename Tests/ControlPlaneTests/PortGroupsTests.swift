// SPDX-License-Identifier: Apache-2.0

import Inet
import Testing

@testable import ForwardingComponents

struct PortGroupsTests {
  private let group = UnderlayAddress(IPv4Address(bits: 0xEF01_0101))
  private var groups = PortGroups()

  private mutating func queries(in seconds: Int) -> [UnderlayAddress?] {
    (0..<seconds).flatMap { _ in groups.tick() }
  }

  @Test(arguments: [false, true])
  mutating func aGroupEndsOnlyAfterALeaveThatNoReportContradicts(isContradicted: Bool) {
    groups.join(group)
    let before = queries(in: 1000)
    groups.leave(group)
    let after = queries(in: 3)
    #expect(before.isEmpty && after == [group, group] && groups.joined == [group])
    if isContradicted { groups.join(group) }
    _ = queries(in: 1)
    #expect(groups.joined.isEmpty != isContradicted && !groups.isChecking)
  }

  @Test(arguments: [false, true])
  mutating func aPortThatKeepsChangingItsGroupsUsesUpItsBudget(isSlow: Bool) {
    for number in 0..<UInt32(1000) {
      let next = UnderlayAddress(IPv4Address(bits: 0xEF00_0000 + number))
      groups.join(next)
      groups.leave(next)
      _ = queries(in: 4)
      if isSlow, number.isMultiple(of: 500) { groups.renewBudget() }
    }
    #expect(groups.isComplete == isSlow)
  }

  @Test mutating func aPortWithTooManyGroupsGetsAllUntilASurveyFindsFewer() {
    for number in 0..<UInt32(1000) {
      groups.join(UnderlayAddress(IPv4Address(bits: 0xEF00_0000 + number)))
    }
    #expect(groups.joined.isEmpty && !groups.isComplete)
    groups.beginSurvey()
    groups.join(group)
    #expect(!groups.isComplete)
    let asked = queries(in: 4)
    #expect(asked == [nil, nil] && groups.isComplete && groups.joined == [group])
  }
}
