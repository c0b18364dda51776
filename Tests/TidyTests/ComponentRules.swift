// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Checks that control plane components keep their state private and do not reference each other.
enum ComponentRules {
  /// A type and its stored properties.
  struct Holder: Equatable {
    var name: String
    var properties: [Property] = []

    struct Property: Equatable {
      var name: String
      var line: Int
      var isPrivate: Bool
    }
  }

  /// Returns the names of the components that a file declares.
  static func parts(in file: RepositoryFile) -> [String] {
    file.lines.compactMap { line in
      guard let colon = line.range(of: ": Component"), line.contains("class ") else { return nil }
      return line[..<colon.lowerBound].split(separator: " ").last.map(String.init)
    }
  }

  /// Returns a file's types and their stored properties. Relies on two-space indentation.
  static func types(in file: RepositoryFile) -> [Holder] {
    var types: [Holder] = []
    var open: [(index: Int, indent: Int)] = []
    for (number, line) in file.lines.enumerated() {
      let indent = line.prefix { $0 == " " }.count
      if line.drop(while: { $0 == " " }).hasPrefix("}") {
        open.removeAll { $0.indent >= indent }
        continue
      }
      let words = line.split { !($0.isLetter || $0.isNumber || $0 == "_") }
      if let keyword = words.firstIndex(where: { ["struct", "class", "actor"].contains($0) }),
        line.hasSuffix("{"), words.count > keyword + 1, !line.contains("//")
      {
        types.append(Holder(name: String(words[keyword + 1])))
        open.append((types.count - 1, indent))
      } else if let type = open.last, indent == type.indent + 2, let name = stored(line, words) {
        let isPrivate = line.contains("private ") || line.contains("fileprivate ")
        types[type.index].properties.append(
          Holder.Property(name: name, line: number + 1, isPrivate: isPrivate))
      }
    }
    return types
  }

  /// The name of a stored property that a line declares.
  private static func stored(_ line: Substring, _ words: [Substring]) -> String? {
    guard let keyword = words.firstIndex(where: { $0 == "let" || $0 == "var" }),
      keyword < 4, words.count > keyword + 1, !words.prefix(keyword).contains("static"),
      !line.drop(while: { $0 == " " }).hasPrefix("//"),
      !line.hasSuffix("{") && !line.hasSuffix("}") || line.contains(" = ")
    else { return nil }
    return String(words[keyword + 1])
  }

  /// Reports the components of a file that `wiring`, the text of `ControlPlane`, leaves out of the
  /// delivery order, the cluster view or the status. The compiler checks the delivery of requests.
  static func unwired(_ file: RepositoryFile, in wiring: String) -> [Finding] {
    guard !parts(in: file).isEmpty else { return [] }
    let order = wiring.components(separatedBy: "var deliveryOrder").dropFirst()
      .flatMap { $0.components(separatedBy: "\n  }")[0].split { !$0.isLetter } }
    let calls = [
      "var problems": "problems", "func problems(": "problems", ": ClusterView, _": "apply(",
    ]
    return parts(in: file).compactMap { part in
      let names = [": \(part)", " = \(part)("].flatMap {
        wiring.components(separatedBy: $0).dropLast().compactMap {
          $0.suffix(40).split(separator: " ").last
        }
      }
      guard let name = names.first(where: order.contains) else {
        return Finding(path: file.path, line: 1, advice: "add \(part) to a deliveryOrder")
      }
      let unused = calls.first { declaration, call in
        file.lines.contains { $0.hasPrefix("  package ") && $0.contains(declaration) }
          && !wiring.contains("\(name).\(call)") && !wiring.contains("\(name)?.\(call)")
      }
      return unused.map {
        Finding(path: file.path, line: 1, advice: "ControlPlane never calls \(name).\($0.value)")
      }
    }
  }

  /// Reports handlers that poll, or that bypass the three ways to change state.
  static func bypasses(_ file: RepositoryFile) -> [Finding] {
    let banned = [".sleep(", "settle()", "runEffects()", "dispatcher.run", "dispatcher.send("]
    guard file.folders.contains("Handlers") else { return [] }
    return file.lines.enumerated().filter { _, line in banned.contains { line.contains($0) } }.map {
      Finding(
        path: file.path, line: $0.offset + 1,
        advice: "use wait, change, changeAndSave or changeUnlessStopping")
    }
  }

  /// Reports a component's non-private state and references to other components.
  static func findings(_ file: RepositoryFile, allParts: [String]) -> [Finding] {
    let own = parts(in: file)
    let open = types(in: file).filter { own.contains($0.name) }.flatMap(\.properties)
      .filter { !$0.isPrivate }
    let words = file.lines.enumerated().flatMap { index, line in
      line.prefix(upToComment: "//").split { !($0.isLetter || $0.isNumber || $0 == "_") }
        .map { (index + 1, String($0)) }
    }
    let others = own.isEmpty ? [] : words.filter { allParts.contains($0.1) && !own.contains($0.1) }
    return open.map {
      Finding(
        path: file.path, line: $0.line,
        advice: "\($0.name) is a part's state; make it private, and tell others what they need")
    }
      + others.map {
        Finding(
          path: file.path, line: $0.0,
          advice: "\($0.1) is another part; send a request or an event instead")
      }
  }
}

extension Substring {
  fileprivate func prefix(upToComment mark: String) -> Substring {
    range(of: mark).map { self[..<$0.lowerBound] } ?? self
  }
}
