// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Sealing
import TOML

/// Loads the mesh password from a file or the environment. The command line is not supported
/// because all users can read it.
enum MeshPassword {
  /// In bytes.
  static let lengthMax = 1024
  /// Environment variables for the password. The first non-empty one wins.
  static let variables = ["WEFT_PASSWORD", "WEAVE_PASSWORD"]

  /// Reads the password from `file`, or from `environment` if `file` is nil. Having neither is not
  /// an error.
  ///
  /// One trailing newline in a file is ignored. File contents are held only in the `Password`; an
  /// environment value also remains in ordinary process memory.
  static func read(
    file: String?, environment: [String: String]
  ) -> SettingParseResult<Password> {
    if let file { return read(file) }
    let text = variable(of: environment).flatMap { environment[$0] }
    return SettingParseResult(value: text.map { Password(Array($0.utf8)) })
  }

  /// Returns the name of the environment variable that holds the password, if any.
  static func variable(of environment: [String: String]) -> String? {
    variables.first { environment[$0]?.isEmpty == false }
  }

  /// Returns warnings about invisible characters in the password.
  static func remarks(on password: Password) -> [String] {
    let found = password.invisibles
    var remarks: [String] = []
    let around = [
      found.contains(.byteOrderMark) ? "begins with a byte order mark" : nil,
      found.contains(.lineBreak) ? "ends in a line break" : nil,
    ].compactMap(\.self)
    if !around.isEmpty {
      remarks.append(
        "\(listed(around, "and")); Weft ignores this, but Weave Net routers need the exact same "
          + "bytes")
    }
    if found.contains(.blank) {
      remarks.append("begins or ends with a space, which is part of the password on every host")
    }
    if found.contains(.other) {
      remarks.append("contains invisible characters, which are part of the password on every host")
    }
    return remarks
  }

  private static func read(_ path: String) -> SettingParseResult<Password> {
    let name = SafeQuoting.text(path)
    do {
      // `attributesOfItem` does not follow symlinks, and mounted secrets are often symlinks.
      let target = URL(filePath: path).resolvingSymlinksInPath().path
      let attributes = try FileManager.default.attributesOfItem(atPath: target)
      if let problem = problem(attributes, path) { return .bad("\(name) \(problem)") }
      return .good(try Password(file: target, lengthMax: lengthMax))
    } catch let error as CocoaError where error.code == .fileReadNoSuchFile {
      return .bad("\(name) does not exist")
    } catch let error as CocoaError where error.code == .fileReadNoPermission {
      return .bad("\(name) may not be read by this user")
    } catch let problem as Password.FileProblem {
      return .bad("\(name) \(text(problem))")
    } catch {
      return .bad("\(name) cannot be read")
    }
  }

  private static func text(_ problem: Password.FileProblem) -> String {
    switch problem {
    case .missing: "does not exist"
    case .forbidden: "may not be read by this user"
    case .unreadable: "cannot be read"
    case .length(0): "is empty"
    case .length(let length): "is \(length) bytes long"
    }
  }

  /// Returns why a file cannot hold a secret, if it cannot.
  static func problem(_ attributes: [FileAttributeKey: Any], _ path: String) -> String? {
    switch attributes[.type] as? FileAttributeType {
    case .typeRegular?: break
    case .typeDirectory?: return "is a directory"
    default: return "is not a regular file"
    }
    guard let mode = attributes.number(.posixPermissions), let length = attributes.number(.size)
    else { return "cannot be examined" }
    if mode & 0o077 != 0 {
      let octal = String(mode & 0o7777, radix: 8)
      return
        "is readable by other users (mode \(octal)); run `chmod 600 \(SafeQuoting.plain(path))`"
    }
    // Kernel pseudo-files report size 0, and reading some of them blocks.
    if length == 0 { return "is empty" }
    return length > lengthMax + 2 ? "is \(length) bytes long" : nil
  }
}

extension Configuration.Mesh {
  mutating func readPasswords(
    from environment: [String: String], into issues: inout ConfigurationIssueCollector
  ) {
    let reading = MeshPassword.read(file: self.passwordFile, environment: environment)
    password = reading.value
    for complaint in reading.diagnostics { issues.add(self, \.passwordFile, complaint.message) }
    let source: String =
      self.passwordFile.map(SafeQuoting.text) ?? MeshPassword.variable(of: environment) ?? ""
    for message in password.map(MeshPassword.remarks) ?? [] {
      // A password from the environment has no line.
      issues.add(
        line: line(of: \.passwordFile), key: schema.header.path(of: schema.passwordFile.name),
        "the password in \(source) \(message)", accepted: "", weight: .remark)
    }
    readAcceptedPasswords(into: &issues)
    if !self.acceptedPasswordFiles.isEmpty, password == nil, reading.diagnostics.isEmpty {
      issues.add(
        self, \.acceptedPasswordFiles, "this host has no password, so nothing is encrypted",
        accepted: "this key together with password_file, or neither")
    }
  }

  private mutating func readAcceptedPasswords(into issues: inout ConfigurationIssueCollector) {
    var known: [(name: String, password: Password)] = password.map { [("our own", $0)] } ?? []
    for path in self.acceptedPasswordFiles where path != self.passwordFile {
      let source: String = SafeQuoting.text(path)
      var reading = MeshPassword.read(file: path, environment: [:])
      if let same = known.first(where: { $0.password == reading.value }) {
        reading = .bad("\(source) has the same password as \(same.name)")
      }
      for complaint in reading.diagnostics {
        issues.add(self, \.acceptedPasswordFiles, element: .text(path), complaint.message)
      }
      guard let password = reading.value else { continue }
      for message in MeshPassword.remarks(on: password) {
        issues.add(
          self, \.acceptedPasswordFiles, element: .text(path),
          "the password in \(source) \(message)", accepted: "", weight: .remark)
      }
      known.append((source, password))
      acceptedPasswords.append(password)
    }
  }
}
