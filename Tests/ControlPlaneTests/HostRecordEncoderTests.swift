// SPDX-License-Identifier: Apache-2.0

import Inet
import Testing

@testable import Replication

@Suite struct HostRecordEncoderTests {
  @Test func containersBetweenTwoChangesAreNotEncodedAgain() {
    var (encoder, record) = (HostRecordEncoder(), HostRecord())
    for numbers: ClosedRange<UInt64> in [2...99, 1...100] {
      record.members = numbers.map {
        ContainerRecord(
          mac: MACAddress(bits: $0), addresses: [], names: ["c\($0)"], labels: [:], pod: nil,
          lengths: [])
      }
      #expect(encoder.body(of: record) == ReplicatedRecord.body(record))
      #expect(encoder.encodedCount == numbers.count)
    }
  }
}
