// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

/// What a release offered, from the lists in `Fixtures/released`: a line for each thing that
/// somebody's script, file or graph may rest on.
enum Released {
  /// The commit whose lists these are.
  static let commit = "c5c16a0"

  private static var folder: URL {
    URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
      .appending(path: "Fixtures/released/\(commit)")
  }

  /// The lines of a list without its heading.
  static func lines(_ name: String) throws -> Set<String> {
    let text = try String(contentsOf: folder.appending(path: "\(name).txt"), encoding: .utf8)
    return Set(text.split(separator: "\n").filter { !$0.hasPrefix("# ") }.map(String.init))
  }

  /// Fails for each line that is no more, and for whatever is demanded that was not.
  ///
  /// Who wrote for the release does not give what it did not demand. More than it had is fine.
  static func expectAll(
    of name: String, in now: Set<String>, sourceLocation: SourceLocation = #_sourceLocation
  ) throws {
    let then = try lines(name)
    #expect(then.count > 10, "\(name) is empty", sourceLocation: sourceLocation)
    for line in then.subtracting(now).sorted() where !isDemand(line) {
      Issue.record("\(commit) offered this: \(line)", sourceLocation: sourceLocation)
    }
    for line in now.subtracting(then).sorted() where isDemand(line) && !isOfNewCommand(line, then) {
      Issue.record("\(commit) did not demand this: \(line)", sourceLocation: sourceLocation)
    }
  }

  private static func isDemand(_ line: String) -> Bool { line.hasSuffix(" required") }

  /// A command that was not there may demand what it likes.
  private static func isOfNewCommand(_ line: String, _ then: Set<String>) -> Bool {
    let command = line.split(separator: " ").prefix { !$0.hasPrefix("<") && !$0.hasPrefix("-") }
    return ["weft", "pktbench"].contains(command.first)
      && !then.contains(command.joined(separator: " "))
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

/// What a program says of its commands with `--experimental-dump-help`.
struct CommandDump: Decodable {
  struct Command: Decodable {
    let commandName: String
    let discussion: String?
    let arguments: [Argument]?
    let subcommands: [Command]?
  }

  struct Argument: Decodable {
    struct Name: Decodable {
      let kind: String
      let name: String
    }

    let kind: String
    let isOptional: Bool
    let isRepeating: Bool
    let shouldDisplay: Bool
    let names: [Name]?
    let allValues: [String]?
  }

  let command: Command

  /// A line for each command, option, argument, accepted word and exit code.
  var lines: Set<String> { Self.lines(of: command, named: command.commandName) }

  private static func lines(of command: Command, named name: String) -> Set<String> {
    var lines: Set = [name]
    var position = 0
    for argument in command.arguments ?? [] where argument.shouldDisplay {
      if argument.kind == "positional" { position += 1 }
      let forms = argument.forms(position: position).map { "\(name) \($0)" }
      lines.formUnion(forms)
      for form in forms {
        lines.formUnion((argument.allValues ?? []).map { "\(form) \($0)" })
        if !argument.isOptional { lines.insert("\(form) required") }
      }
    }
    lines.formUnion(exitCodes(in: command.discussion ?? "").map { "\(name) exits with \($0)" })
    for subcommand in command.subcommands ?? [] {
      lines.formUnion(Self.lines(of: subcommand, named: "\(name) \(subcommand.commandName)"))
    }
    return lines
  }

  /// The numbers that begin the lines below `EXIT CODES` or `EXIT STATUS`.
  private static func exitCodes(in discussion: String) -> [Int] {
    let lines = discussion.split(separator: "\n", omittingEmptySubsequences: false)
    let section = lines.drop { !$0.contains("EXIT ") }.dropFirst().prefix { !$0.isEmpty }
    return section.compactMap { $0.split(separator: " ").first.flatMap { Int($0) } }
  }
}

extension CommandDump.Argument {
  /// How it is written: each of its names, with its value if it takes one, or its place.
  fileprivate func forms(position: Int) -> [String] {
    let more = isRepeating ? "..." : ""
    guard kind != "positional" else { return ["<\(position)>\(more)"] }
    let value = kind == "option" ? " <value>\(more)" : ""
    return (names ?? []).map { ($0.kind == "long" ? "--" : "-") + $0.name + value }
  }
}
