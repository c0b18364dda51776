// SPDX-License-Identifier: Apache-2.0

import DNS
import DNSAPI
import NameServer

extension DNSQueryReport {
  /// The count of each reason, including zeros.
  var drops: [QueryDropReason: UInt64] {
    Dictionary(
      uniqueKeysWithValues: QueryDropReason.allCases.map { reason in
        (reason, dropped.first { $0.reason == reason.rawValue }?.count ?? 0)
      })
  }
}

extension DNSQueryReport.AnswerCount {
  init(_ type: RecordType, _ result: ResponseCode, over transport: DNSTransport, count: UInt64) {
    self.init(
      type: type.description, result: result.description, transport: transport.rawValue,
      count: count)
  }
}
