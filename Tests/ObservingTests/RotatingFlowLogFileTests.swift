// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@testable import Observing

struct RotatingFlowLogFileTests {
  private func inFolder(_ test: (String) throws -> Void) throws {
    let directory = FileManager.default.temporaryDirectory.appending(path: "flows-\(UUID())")
    try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(at: directory) }
    try test(directory.path)
  }

  @Test func isRotatedBetweenLinesAndOnlySoManyStay() throws {
    try inFolder { directory in
      let file = RotatingFlowLogFile(path: "\(directory)/f", lengthMax: 6, keptCount: 2)
      #expect(file.append(lines: (10..<15).map { Data("\($0)".utf8) }) == nil)
      #expect(file.append(lines: ["15", "far too long"].map { Data($0.utf8) }) == nil)
      let texts = ["f.3", "f.2", "f.1", "f"].map {
        try? String(contentsOfFile: "\(directory)/\($0)", encoding: .utf8)
      }
      #expect(texts == [nil, "12\n13\n", "14\n15\n", "far too long\n"])
    }
  }

  @Test func linkIsNotFollowed() throws {
    try inFolder { directory in
      try FileManager.default.createSymbolicLink(
        atPath: "\(directory)/f", withDestinationPath: "other")
      let file = RotatingFlowLogFile(path: "\(directory)/f", lengthMax: 100, keptCount: 1)
      #expect(
        file.append(lines: [Data([65])])?.contains("cannot be written to \(directory)/f") == true)
      #expect(!FileManager.default.fileExists(atPath: "\(directory)/other"))
    }
  }
}
