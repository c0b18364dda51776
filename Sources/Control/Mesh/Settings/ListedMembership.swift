// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
package import MeshAPI
package import Sealing
import TOML

/// The contents of `mesh.key_file` and `mesh.members_file`.
package struct ListedMembership: Equatable, Sendable {
  package let key: KeyPair
  package let list: MemberList

  package init(key: KeyPair, list: MemberList) {
    self.key = key
    self.list = list
  }

  package static func == (left: Self, right: Self) -> Bool {
    left.key.publicKey == right.key.publicKey && left.list == right.list
  }
}

extension Configuration.Mesh {
  func checkListedMembership(into issues: inout ConfigurationIssueCollector) {
    guard isValid(\.keyFile), isValid(\.membersFile) else { return }
    if (self.keyFile == nil) != (self.membersFile == nil) {
      issues.add(
        self, self.keyFile == nil ? \.membersFile : \.keyFile, "has no effect alone",
        accepted: "both key_file and members_file, or neither")
    } else if self.membersFile != nil, keysPath != nil {
      issues.add(
        self, \.membersFile, "excludes keys_directory and token_file",
        accepted: "either listed members, or a cluster with invitations")
    }
  }

  /// Returns nil if the host has no listed members, or after reporting a problem.
  func readListedMembership(into issues: inout ConfigurationIssueCollector) -> ListedMembership? {
    guard let keyPath: String = self.keyFile, let listPath: String = self.membersFile else {
      return nil
    }
    let key: SettingParseResult<KeyPair> = Self.readKey(at: keyPath)
    for complaint in key.diagnostics { issues.add(self, \.keyFile, complaint.message) }
    let list: SettingParseResult<MemberList> = Self.readList(at: listPath)
    for complaint in list.diagnostics { issues.add(self, \.membersFile, complaint.message) }
    guard let pair: KeyPair = key.value, let members: MemberList = list.value else { return nil }
    return ListedMembership(key: pair, list: members)
  }

  private static func readKey(at path: String) -> SettingParseResult<KeyPair> {
    let name: String = SafeQuoting.text(path)
    let target: String = URL(filePath: path).resolvingSymlinksInPath().path
    if let attributes = try? FileManager.default.attributesOfItem(atPath: target),
      let problem: String = MeshPassword.problem(attributes, path)
    {
      return .bad("\(name) \(problem)")
    }
    let text: String
    do { text = try TOMLFile.text(path) } catch { return .bad("\(name) \(error.firstMessage)") }
    guard let bytes: [UInt8] = KeyText.decode(text) else {
      return .bad("\(name) has no key of 32 bytes in base 64")
    }
    return .good(KeyPair(privateKey: bytes))
  }

  private static func readList(at path: String) -> SettingParseResult<MemberList> {
    let name: String = SafeQuoting.text(path)
    let text: String
    do { text = try TOMLFile.text(path) } catch { return .bad("\(name) \(error.firstMessage)") }
    do { return .good(try MemberList(text: text)) } catch {
      return .bad("line \(error.line) of \(name) \(error.message)")
    }
  }
}

extension ConfigurationErrors {
  fileprivate var firstMessage: String { issues.first?.message ?? "cannot be read" }
}
