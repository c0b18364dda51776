// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@testable import Observing

struct FlowFileTests {
  private func inFolder(_ test: (String) throws -> Void) throws {
    let folder = FileManager.default.temporaryDirectory.appending(path: "flows-\(UUID())")
    try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(at: folder) }
    try test(folder.path)
  }

  @Test func isRotatedBetweenLinesAndOnlySoManyStay() throws {
    try inFolder { folder in
      let file = FlowFile(path: "\(folder)/f", lengthMax: 6, keptCount: 2)
      #expect(file.append(lines: (10..<15).map { Data("\($0)".utf8) }) == nil)
      #expect(file.append(lines: ["15", "far too long"].map { Data($0.utf8) }) == nil)
      let texts = ["f.3", "f.2", "f.1", "f"].map {
        try? String(contentsOfFile: "\(folder)/\($0)", encoding: .utf8)
      }
      #expect(texts == [nil, "12\n13\n", "14\n15\n", "far too long\n"])
    }
  }

  @Test func linkIsNotFollowed() throws {
    try inFolder { folder in
      try FileManager.default.createSymbolicLink(
        atPath: "\(folder)/f", withDestinationPath: "other")
      let file = FlowFile(path: "\(folder)/f", lengthMax: 100, keptCount: 1)
      #expect(
        file.append(lines: [Data([65])])?.contains("cannot be written to \(folder)/f") == true)
      #expect(!FileManager.default.fileExists(atPath: "\(folder)/other"))
    }
  }
}
