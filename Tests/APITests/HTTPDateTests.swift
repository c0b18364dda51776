// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@testable import APIServer
@testable import HTTPServer

@Suite struct HTTPDateTests {
  @Test(arguments: [
    (784_111_777, "Sun, 06 Nov 1994 08:49:37 GMT"), (0, "Thu, 01 Jan 1970 00:00:00 GMT"),
    (951_868_799, "Tue, 29 Feb 2000 23:59:59 GMT"),
  ])
  func dateIsWrittenAsHTTPHasIt(seconds: Int, expected: String) {
    #expect(HTTPDate.text(of: Date(timeIntervalSince1970: Double(seconds))) == expected)
  }
}
