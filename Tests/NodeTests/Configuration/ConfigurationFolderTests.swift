// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import Foundation
import HostAPI
import TOML
import Testing

@testable import Node

@Suite final class ConfigurationFolderTests {
  private let root: String = NSTemporaryDirectory() + "weft-folder-\(UUID())"
  private let manager: FileManager = .default

  init() throws {
    try manager.createDirectory(atPath: "\(root)/weft.d", withIntermediateDirectories: true)
    try write("[mesh]\nport = 7000\n", to: "weft.toml")
  }

  deinit { try? manager.removeItem(atPath: root) }

  private func write(_ text: String, to name: String, as encoding: String.Encoding = .utf8) throws {
    try #require(text.data(using: encoding)).write(to: URL(filePath: "\(root)/\(name)"))
  }

  private func load() throws -> Configuration { try Configuration.load(path: "\(root)/weft.toml") }

  private func errors(_ names: String...) -> [String] {
    FileCheck.report(on: names.map { "\(root)/\($0)" }).errors.map {
      $0.message.replacing("\(root)/", with: "")
    }
  }

  @Test func sectionsCombineAndListsAddUp() throws {
    try write("mesh.relay = false\n[[vtep]]\naddress = '192.0.2.2'\nvni = 1", to: "weft.d/a.toml")
    try write("[docker]\n[[vtep]]\naddress = '192.0.2.3'\nvni = 1", to: "weft.d/B.TOML")
    let all: Configuration = try load()
    #expect(all.mesh.port == 7000 && !all.mesh.relays)
    #expect(all.vteps.count == 2 && all.docker.ifPresent != nil)
  }

  @Test func errorsOfAllFilesAreReportedOnceWithTheirPlaces() throws {
    try write("\n[mesh]\nport = 7000", to: "weft.d/a.toml")
    try write("\n=", to: "weft.d/b.toml")
    try write("[workers]\ncoers = [200]", to: "weft.d/c.toml")
    let found: [String] = errors("weft.d/c.toml", "weft.d/", "weft.toml", "")
    let expected: [String] = [
      "weft.d/a.toml:3: mesh.port: is already set in weft.toml:2", "weft.d/b.toml:2:1: ",
      "weft.d/c.toml:2: workers.coers",
    ]
    #expect(found.elementsEqual(expected) { $0.hasPrefix($1) }, "\(found)")
  }

  @Test func backupsAreSkippedAndOtherFilesNamed() throws {
    for name in ["a.toml~", ".#a.toml", "#a.toml#", "a.yaml.dpkg-old", "a.toml.rpmnew", "a.txt"] {
      try write("=", to: "weft.d/\(name)")
    }
    try write("", to: "weft.d/b.toml")
    #expect(try load().remarks.map(\.message) == ["is not read", "is empty"])
  }

  @Test(arguments: [String.Encoding.utf8, .utf16LittleEndian, .utf16BigEndian])
  func filesFromWindowsMeanTheSame(encoding: String.Encoding) throws {
    let example: String = repository.appending(path: "configs/fleet").path
    let files = ConfigurationFiles(path: "\(example)/weft.toml")
    for file in files.files {
      let text: String = "\u{FEFF}" + file.text.replacing("\n", with: "\r\n")
      try write(text, to: String(file.path.dropFirst(example.count)), as: encoding)
    }
    #expect(try load() == Configuration.parse(files))
    #expect(try !load().declarations.isEmpty)
  }

  @Test(arguments: ["weft.d", "weft.d/db.yaml"])
  func aDanglingLinkIsAnError(name: String) throws {
    try? manager.removeItem(atPath: "\(root)/\(name)")
    _ = try load()
    try manager.createSymbolicLink(atPath: "\(root)/\(name)", withDestinationPath: "gone")
    #expect(throws: ConfigurationErrors.self) { try self.load() }
  }

  @Test(arguments: ["db.yam", "db.json", "db.yaml.txt", "policies/db.yaml"])
  func aPolicyThatWouldBeSkippedIsAnError(name: String) throws {
    try manager.createDirectory(
      atPath: "\(root)/weft.d/policies", withIntermediateDirectories: true)
    try write(name == "db.yam" ? "kind: NetworkPolicy" : "{}", to: "weft.d/\(name)")
    #expect(errors("").map { $0.contains("is not read") } == [true])
  }

  @Test(arguments: ["weft.toml", "edge.toml"])
  func aFolderBesideTheTargetOfALinkIsNamedUntilItIsRead(target: String) throws {
    try manager.createDirectory(atPath: "\(root)/git/weft.d", withIntermediateDirectories: true)
    try manager.moveItem(atPath: "\(root)/weft.toml", toPath: "\(root)/git/\(target)")
    try manager.createSymbolicLink(
      atPath: "\(root)/weft.toml", withDestinationPath: "git/\(target)")
    #expect(try load().remarks.isEmpty)
    try write("log_level = 'debug'", to: "git/weft.d/a.toml")
    let remarks: [ConfigurationIssue] = try load().remarks
    #expect(remarks.map(\.weight) == [.hazard] && remarks[0].file.hasSuffix("/git/weft.d"))
    try manager.createSymbolicLink(
      atPath: "\(root)/weft.d/b.toml", withDestinationPath: "../git/weft.d/a.toml")
    #expect(try load().remarks.isEmpty)
    try manager.removeItem(atPath: "\(root)/weft.d")
    try manager.createSymbolicLink(atPath: "\(root)/weft.d", withDestinationPath: "git/weft.d")
    #expect(try load().remarks.isEmpty)
  }

  @Test(arguments: [
    "# a = b\n\nmetadata: {name: db}\nspec: {podSelector: {}}",
    "---\nmetadata: {name: db}\nspec: {podSelector: {}}",
    #"{"metadata": {"name": "db"}, "spec": {"podSelector": {}}}"#,
    "# a: b\n[[service]]\nname = 'web'\nport = '80:80'",
    "service = [{name = 'web', port = '80:80'}]",
  ])
  func aTemporaryCopyIsJudgedByItsContent(text: String) throws {
    for name in ["source", "weft.d/a.yaml20270104-6787-5on04g"] {
      try write(text, to: name)
      #expect(errors(name) == [])
      try write(text.replacing("name", with: "nmae"), to: name)
      #expect(errors(name).contains { $0.contains("nmae") })
    }
  }

  @Test func aPolicyOfANamespaceOrWithAnEmptyListIsValidWithWarnings() throws {
    try write(
      "metadata: {name: db, namespace: shop}\nspec:\n  ingress:\n  - from:", to: "weft.d/db.yaml")
    let report: FileCheckReport = FileCheck.report(on: [root])
    #expect(report.errors.isEmpty && report.warnings.map(\.line) == [1, 4])
  }

  @Test func tooManyFilesAreRefusedUnread() throws {
    for index in 0...ConfigurationFiles.countMax { try write("=", to: "weft.d/\(index).toml") }
    #expect(errors("") == ["weft.d: has 4097 files; accepted: at most 4096"])
  }

  @Test func aCheckNeedsNeitherTheMachineNorTheToken() throws {
    try write(
      """
      underlay.interface = 'ens5'
      workers.cores = [200]
      mesh.token_file = '/none'
      ipam.default_subnet = '10.2.0.0/17'
      """, to: "weft.toml")
    #expect(errors("") == [])
    #expect(errors("weft.d/none.toml").count == 1)
  }

  @Test(arguments: ["ens5", "auto"])
  func theInterfaceIsChosenUnlessOneIsNamedAuto(name: String) throws {
    try write("underlay.interface = 'auto'", to: "weft.toml")
    let loaded = try Configuration.load(
      path: "\(root)/weft.toml", against: MachineFacts(cores: [0], interfaces: [name]),
      chooseUnderlay: { _ in "ens5" })
    #expect(loaded.underlay.interface == name)
  }

  @Test func theSchemaHasATypeForEveryKey() {
    let root: JSONValue = ConfigurationJSONSchema.document
    for section in SectionDocumentation.all {
      let outer: JSONValue = section.name.isEmpty ? root : root["properties"][section.name]
      for key in section.keys {
        let schema: JSONValue = (section.isRepeated ? outer["items"] : outer)["properties"][
          key.name]
        #expect(["type", "enum", "anyOf"].contains { schema[$0] != .null }, "\(key.dottedName)")
      }
    }
  }
}
