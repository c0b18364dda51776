// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import Testing

@testable import Config
@testable import TOML

private let line = "02:00:00:00:00:0a AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE= left"

@Suite struct MemberListTests {
  @Test(arguments: [
    line, "\u{FEFF}# hosts\r\n\r\n\(line) # one\r\n", "\t\(line.replacing(" ", with: "\t"))\n",
  ])
  func fileMeansTheSameHoweverItIsSaved(text: String) throws {
    #expect(try MemberList(text: text).text == line + "\n")
  }

  @Test(arguments: [
    (line, "repeats"), (line + " soon", "is not PEER-NAME"), ("0 a b", "no peer name"),
    ("02:00:00:00:00:0b AQEB right", "no key"),
  ])
  func mistakeNamesItsLine(second: String, message: String) {
    let error = #expect(throws: MemberList.ParseError.self) {
      try MemberList(text: "\(line)\r\n\(second)\n")
    }
    #expect(error?.line == 2 && error?.message.contains(message) == true)
  }

  @Test(arguments: [
    ("key_file = '/k'", "alone"), ("members_file = '/m'", "alone"),
    ("key_file = '/k'\nmembers_file = '/m'\ntoken_file = '/t'", "excludes"),
  ])
  func incompleteOrContradictoryKeysAreRefused(keys: String, message: String) {
    let error = #expect(throws: ConfigurationErrors.self) {
      try Configuration.parse(text: "[mesh]\n\(keys)", file: "x.toml")
    }
    #expect(error?.issues.first?.message.contains(message) == true)
  }
}
