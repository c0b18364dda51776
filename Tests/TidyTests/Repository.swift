// SPDX-License-Identifier: Apache-2.0

import Foundation

struct RepositoryFile: Sendable {
  /// Relative to the repository root.
  let path: String
  /// In bytes.
  let length: Int
  let isExecutable: Bool
  /// Nil unless the file is valid UTF-8.
  let text: String?

  var name: String { String(path.split(separator: "/").last ?? "") }

  /// The file extension, or an empty string.
  var suffix: String { name.split(separator: ".").dropFirst().last.map(String.init) ?? "" }

  /// The directory components of `path`.
  var folders: [String] { path.split(separator: "/").dropLast().map(String.init) }

  /// The subfolder of a plane, of a control plane feature, or of `Benchmarks/Sources`.
  var moduleFolder: [String]? {
    let depth: Int = folders.starts(with: ["Sources", "Control"]) ? 4 : 3
    guard folders.count >= depth, folders[depth - 1] != "LivePage" else { return nil }
    let isOfPktbench: Bool = folders[0] == "Benchmarks" && LayerRules.places[folders[2]] != nil
    return folders[0] == "Sources" || isOfPktbench ? Array(folders.prefix(depth)) : nil
  }
  /// Nil unless the file is a source of the product or of `pktbench`.
  var module: String? { moduleFolder?.last.map { LayerRules.featureParts[$0] ?? $0 } }
  var isTest: Bool { folders.first == "Tests" }

  var isSwift: Bool { suffix == "swift" }

  /// Splits by Unicode scalar, because CRLF is a single `Character`.
  var lines: [Substring] {
    let scalars = text?.unicodeScalars.split(separator: "\n", omittingEmptySubsequences: false)
    return scalars?.map(Substring.init) ?? []
  }

  /// Creates a synthetic file for testing rules.
  init(_ path: String, _ text: String, length: Int? = nil, isExecutable: Bool = false) {
    self.path = path
    self.text = text
    self.length = length ?? text.utf8.count
    self.isExecutable = isExecutable
  }

  init(_ path: String, below root: URL) throws {
    let url = root.appending(path: path)
    let attributes = try FileManager.default.attributesOfItem(atPath: url.path)
    let mode = (attributes[.posixPermissions] as? NSNumber)?.intValue ?? 0
    let contents = try Data(contentsOf: url)
    self.path = path
    length = contents.count
    isExecutable = mode & 0o111 != 0
    text = String(validating: contents, as: UTF8.self)
  }
}

/// The checkout that these tests were built from.
enum Repository {
  static let root = URL(filePath: #filePath)
    .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()

  /// All files, sorted by path.
  static let files: [RepositoryFile] = {
    do {
      return try paths().sorted().map { try RepositoryFile($0, below: root) }
    } catch {
      return []
    }
  }()

  /// Text files subject to linting: all but the licence and the fuzz corpora.
  static var ownText: [RepositoryFile] {
    files.filter {
      $0.text != nil && $0.path != "LICENSE" && !$0.path.hasPrefix("Tests/Fuzz/Corpora/")
    }
  }

  static var swift: [RepositoryFile] { files.filter(\.isSwift) }

  /// Lists tracked and unignored files or, without git, all files except build output.
  private static func paths() throws -> [String] {
    let listed = try? git(["ls-files", "-z", "--cached", "--others", "--exclude-standard"])
    if let listed, !listed.isEmpty {
      let paths = Set(listed.split(separator: "\0").map(String.init))
      return paths.filter { FileManager.default.fileExists(atPath: root.appending(path: $0).path) }
    }
    let all = try FileManager.default.subpathsOfDirectory(atPath: root.path)
    return all.filter { path in
      let isOurs = !path.hasPrefix(".git/") && !path.hasPrefix(".build")
      let attributes = try? FileManager.default.attributesOfItem(
        atPath: root.appending(path: path).path)
      return isOurs && attributes?[.type] as? FileAttributeType == .typeRegular
    }
  }

  /// Returns nil outside a git checkout.
  static func tracked() -> [String]? {
    guard let listed = try? git(["ls-files", "-z", "--cached"]), !listed.isEmpty else { return nil }
    return listed.split(separator: "\0").map(String.init)
  }

  private static func git(_ arguments: [String]) throws -> String {
    let process = Process()
    let output = Pipe()
    process.executableURL = URL(filePath: "/usr/bin/env")
    // Allow listing a checkout owned by another user; nothing in it is executed.
    process.arguments = ["git", "-c", "safe.directory=*", "-C", root.path] + arguments
    process.standardInput = FileHandle.nullDevice
    process.standardOutput = output
    process.standardError = FileHandle.nullDevice
    try process.run()
    let data = output.fileHandleForReading.readDataToEndOfFile()
    process.waitUntilExit()
    return process.terminationStatus == 0 ? String(decoding: data, as: UTF8.self) : ""
  }
}
