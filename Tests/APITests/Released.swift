// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

/// Fixtures listing the first release's public interface. `Tests/Clients/released` checks its
/// commands and keys, and all later releases.
enum Released {
  static let commit = "c5c16a0"

  private static var directory: URL {
    URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
      .appending(path: "Fixtures/released/\(commit)")
  }

  /// The lines of a list without its heading.
  static func lines(_ name: String) throws -> Set<String> {
    let text = try String(contentsOf: directory.appending(path: "\(name).txt"), encoding: .utf8)
    return Set(text.split(separator: "\n").filter { !$0.hasPrefix("# ") }.map(String.init))
  }

  /// Fails for each line of the list that `now` lacks.
  static func expectAll(
    of name: String, in now: Set<String>, sourceLocation: SourceLocation = #_sourceLocation
  ) throws {
    let then = try lines(name)
    #expect(then.count > 10, "\(name) is empty", sourceLocation: sourceLocation)
    for line in then.subtracting(now).sorted() {
      Issue.record("\(commit) offered this: \(line)", sourceLocation: sourceLocation)
    }
  }
}

/// The fields of a JSON text, each with the type of its value, like `.ports[].queues number`.
struct JSONFields: Decodable {
  let lines: Set<String>

  init(from decoder: any Decoder) throws {
    let value = try decoder.singleValueContainer()
    if let members = try? value.decode([String: JSONFields].self) {
      lines = Set(members.flatMap { name, fields in fields.lines.map { ".\(name)\($0)" } })
    } else if let elements = try? value.decode([JSONFields].self) {
      lines = Set(elements.flatMap { fields in fields.lines.map { "[]\($0)" } })
    } else if value.decodeNil() {
      lines = []
    } else if (try? value.decode(Bool.self)) != nil {
      lines = [" boolean"]
    } else {
      lines = [(try? value.decode(String.self)) != nil ? " text" : " number"]
    }
  }
}
