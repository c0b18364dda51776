// SPDX-License-Identifier: Apache-2.0

import Inet
import TestSupport
import Testing

@testable import IPAM

@Suite struct FreeAddressRangesTests {
  /// Compares random range operations with a bitmap model.
  @Test func itAgreesWithAListOfAddresses() {
    var random = SeededGenerator(seed: testSeed(5))
    for _ in 0..<20 {
      var space = FreeAddressRanges()
      var list = [Bool](repeating: false, count: 2000)
      for _ in 0..<600 {
        let start = random.number(below: 1990)
        let end = min(
          2000, start + 1 + random.number(below: random.number(below: 8) == 0 ? 300 : 4))
        let range = AddressRange(UInt32(start), UInt32(end))
        space.remove(range)
        for address in start..<end { list[address] = false }
        if random.number(below: 3) > 0 {
          space.insert(range)
          for address in start..<end { list[address] = true }
        }
      }
      for _ in 0..<200 {
        let start = random.number(below: 2000)
        let end = start + random.number(below: 2000 - start)
        let range = AddressRange(UInt32(start), UInt32(end))
        #expect(space.count(in: range) == list[start..<end].count { $0 })
        #expect(space.lowest(in: range) == list[start..<end].firstIndex(of: true).map(UInt32.init))
        #expect(space.contains(UInt32(start)) == list[start])
      }
      let joined = space.ranges.joined()
      #expect(joined == space.ranges, "ranges neither overlap nor touch")
    }
  }

  @Test func halfOfWhatIsFreeIsGivenAwayAsOneSubnet() throws {
    var space = FreeAddressRanges()
    let whole = AddressRange(.of("10.32.0.0/24"))
    #expect(space.donation(in: whole) == nil)
    space.insert(whole)
    #expect(space.donation(in: whole)?.description == "10.32.0.128/25")
    // When free space is fragmented, the largest fragment is donated whole.
    space.remove(AddressRange(.of("10.32.0.64/26")))
    space.remove(AddressRange(.of("10.32.0.192/27")))
    #expect(space.donation(in: whole)?.description == "10.32.0.0/26")
    #expect(
      space.donation(in: AddressRange(.of("10.32.0.224/27")))?.description == "10.32.0.240/28")
    #expect(space.donation(in: AddressRange(single: whole.start + 5))?.description == "10.32.0.5")
  }
}

@Suite struct AddressRangeTests {
  @Test func setsOfRangesAgreeWithSetsOfAddresses() {
    var random = SeededGenerator(seed: testSeed(8))
    func ranges() -> ([AddressRange], Set<UInt32>) {
      let ranges = (0..<random.number(below: 8)).map { _ in
        let start = UInt32(random.number(below: 60))
        return AddressRange(start, start + UInt32(random.number(below: 9)))
      }.joined()
      return (ranges, Set(ranges.flatMap { $0.start..<$0.end }))
    }
    for _ in 0..<500 {
      let (left, right) = (ranges(), ranges())
      #expect(
        left.0.intersecting(right.0).flatMap { $0.start..<$0.end }
          == left.1.intersection(right.1).sorted())
      #expect(
        left.0.subtracting(right.0).flatMap { $0.start..<$0.end }
          == left.1.subtracting(right.1).sorted())
      #expect((0..<70).allSatisfy { left.0.contains($0) == left.1.contains($0) })
    }
  }

  @Test func hostsHaveNeitherTheFirstNorTheLastAddress() {
    #expect(AddressRange(hostsOf: .of("10.32.0.0/30")).description == "10.32.0.1-10.32.0.2")
    #expect(AddressRange(.of("255.255.255.0/24")).count == 255)
    #expect(AddressRange(.of("0.0.0.0/0")).count == .max)
  }
}
