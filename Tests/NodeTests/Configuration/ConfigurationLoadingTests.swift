// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@testable import Config
@testable import TOML

@Suite struct ConfigurationLoadingTests {
  @Test func syntaxErrorHasItsLineAndColumnAndStandsAlone() {
    #expect(
      mistakes(in: "log_level = \"loud\"\n[underlay\n") == [
        "x.toml:2:10: expected \"]\" to close the section's name, found the end of the line"
      ])
  }

  @Test func escapedNULsDoNotShortenWhatHoldsThem() {
    let found = mistakes(in: "[underlay]\ninterface = \"eth0\\u0000x\"")
    #expect(found.first?.hasPrefix("x.toml:2: underlay.interface: \"eth0\\0x\" contains a") == true)
    #expect(mistakes(in: "[underlay]\n\"interface\\u0000\" = \"eth0\"").count == 1)
  }

  @Test func unreadableFilesAreExplained() throws {
    try withTemporaryFolder { directory in
      #expect(loading("\(directory)/none.toml") == "does not exist; accepted: the path of a file")
      #expect(loading(directory) == "is a directory; accepted: the path of a file")
      #expect(
        loading("/dev/null") == "is not a regular file; accepted: the path of a regular file")
      let large = try write(Data(repeating: 35, count: 1_048_577), "large.toml", in: directory)
      #expect(loading(large) == "is 1048577 bytes long; accepted: at most 1048576 bytes")
      let latin = try write(Data("a = 1\nb = \"".utf8) + [0xE9, 0x22], "latin.toml", in: directory)
      #expect(loading(latin, line: 2, column: 6) == "is not valid UTF-8; accepted: UTF-8")
      for encoding in [String.Encoding.utf16LittleEndian, .utf16BigEndian, .utf32] {
        let text = "log_level = \"info\"\r\n" + String(repeating: "# \u{20AC}\r\n", count: 20)
        let wide = try write(
          #require(text.data(using: encoding)), "wide-\(encoding.rawValue).toml", in: directory)
        #expect(
          loading(wide)
            == "is encoded as UTF-16; accepted: UTF-8; convert it with `iconv -f UTF-16 -t UTF-8`")
      }
    }
  }

  @Test func fileWithoutReadPermissionIsExplained() {
    // The kernel refuses to read this one even for root.
    #expect(
      loading("/proc/sys/net/ipv4/route/flush")
        == "may not be read by this user; accepted: a file that it may read")
  }

  @Test func linksAreFollowedAndTheFileKeepsTheNameItWasGiven() throws {
    try withTemporaryFolder { directory in
      _ = try write(Data("x = 1\ny = 2".utf8), "real.toml", in: directory)
      let link = "\(directory)/link.toml"
      try FileManager.default.createSymbolicLink(
        atPath: link, withDestinationPath: "real.toml")
      let errors = #expect(throws: ConfigurationErrors.self) {
        _ = try Configuration.load(path: link)
      }
      #expect(errors?.issues.map(\.file) == [link, link])
    }
  }

  @Test func theLargestFileIsRead() throws {
    try withTemporaryFolder { directory in
      let text = completeFile + String(repeating: "#", count: 1_048_576 - completeFile.utf8.count)
      let path = try write(Data(text.utf8), "largest.toml", in: directory)
      #expect(
        try Configuration.load(path: path)
          == Configuration.parse(text: completeFile, file: "x.toml"))
    }
  }

  @Test func byteOrderMarkAndCarriageReturnsAreNotMinded() throws {
    let text = "\u{FEFF}" + completeFile.replacing("\n", with: "\r\n")
    #expect(
      try Configuration.parse(text: text, file: "x.toml")
        == Configuration.parse(text: completeFile, file: "x.toml"))
    let line = completeFile.count { $0 == "\n" } + 1
    #expect(mistakes(in: text + "x = 1\r\n").first?.hasPrefix("x.toml:\(line): fault.x: ") == true)
  }
}

/// Returns the load error without its location prefix, or nil if the file loads.
private func loading(_ path: String, line: Int? = nil, column: Int? = nil) -> String? {
  do throws(ConfigurationErrors) {
    _ = try Configuration.load(path: path)
    return nil
  } catch {
    let place = [line, column].compactMap(\.self).map { ":\($0)" }.joined()
    let prefix = path + place + ": "
    guard error.description.hasPrefix(prefix) else { return error.description }
    return String(error.description.dropFirst(prefix.count))
  }
}

private func write(_ contents: Data, _ name: String, in directory: String) throws -> String {
  let path = "\(directory)/\(name)"
  try contents.write(to: URL(filePath: path))
  return path
}

private func withTemporaryFolder(_ body: (String) throws -> Void) throws {
  let directory = FileManager.default.temporaryDirectory.appending(path: "weft-\(UUID())")
  try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
  defer { try? FileManager.default.removeItem(at: directory) }
  try body(directory.path)
}
