// SPDX-License-Identifier: Apache-2.0

import Foundation
import FuzzTargets
import TestSupport
import Testing

/// Replays the saved fuzzing corpora.
@Suite struct CorpusTests {
  private static let corpora = URL(filePath: #filePath)
    .deletingLastPathComponent().deletingLastPathComponent().appending(path: "Corpora")

  @Test(arguments: FuzzTarget.allCases)
  func everyInputOfTheCorpusIsHandled(target: FuzzTarget) throws {
    let directory = Self.corpora.appending(path: target.rawValue)
    let names = try FileManager.default.contentsOfDirectory(atPath: directory.path)
    #expect(names.count >= 10)
    for name in names.sorted() {
      let bytes = try Array(Data(contentsOf: directory.appending(path: name)))
      #expect(throws: Never.self, "\(target.rawValue)/\(name)") { try target.run(bytes) }
    }
  }

  /// Unguided mutation fuzzing, which needs no instrumented build.
  @Test(arguments: FuzzTarget.allCases)
  func changedInputsAreHandled(target: FuzzTarget) throws {
    let directory = Self.corpora.appending(path: target.rawValue)
    let inputs = try FileManager.default.contentsOfDirectory(atPath: directory.path).sorted()
      .map { try Array(Data(contentsOf: directory.appending(path: $0))) }.filter { !$0.isEmpty }
    var random = SeededGenerator(seed: testSeed())
    for round in 0..<500 {
      var bytes = inputs[random.number(below: inputs.count)]
      let other = inputs[random.number(below: inputs.count)]
      for _ in 0...random.number(below: 4) {
        let place = random.number(below: bytes.count)
        switch random.number(below: 4) {
        case 0: bytes[place] ^= 1 << random.number(below: 8)
        case 1: bytes[place] = [0, 1, 127, 128, 255][random.number(below: 5)]
        case 2: bytes.removeLast(place)
        default: bytes.insert(contentsOf: other.suffix(random.number(below: 32)), at: place)
        }
      }
      #expect(
        throws: Never.self,
        "round \(round) of \(repeatCommand("changedInputsAreHandled"))"
      ) { try target.run(bytes) }
    }
  }

  @Test func everyCorpusBelongsToATarget() throws {
    let folders = try FileManager.default.contentsOfDirectory(atPath: Self.corpora.path)
    #expect(Set(folders) == Set(FuzzTarget.allCases.map(\.rawValue)))
  }

  @Test(arguments: FuzzTarget.allCases)
  func fewBytesAreHandled(target: FuzzTarget) throws {
    #expect(throws: Never.self) { try target.run([]) }
    for byte in UInt8.min...UInt8.max {
      #expect(throws: Never.self, "\(byte)") { try target.run([byte]) }
    }
  }
}
