// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import weft

@Suite struct ConfigEditingTests {
  @Test func aGeneratedFileStaysUnedited() {
    let file = GeneratedConfigFile([]).setting("mesh.port", to: "1").setting("mesh.port", to: "2")
      .setting("dns.domain", to: "'a'").setting("log_level", to: "'debug'")
    #expect(!file.isEdited && !file.isPackageDefault)
    #expect(
      file.values.map(\.key) == ["log_level", "attachments.on_stop", "mesh.port", "dns.domain"])
    #expect(file.texts(of: "mesh.port") == ["2"])
  }

  @Test func anEditedFileKeepsItsOtherLines() {
    let text = "[dns]\nport = 1\n[ mesh ] # ours\npeers = [\n  '[::1]:1', # a\n]\nport=2\n# end"
    let file = GeneratedConfigFile(text: text).setting("mesh.peers", to: nil)
    #expect(
      file.setting("mesh.port", to: "3").text
        == "[dns]\nport = 1\n[ mesh ] # ours\nport = 3\n# end\n")
  }

  @Test(arguments: [
    "docker = { attach_all = false }", "[docker]\n'attach_all' = false",
    "[ \"docker\" ]\nattach_all = false", "docker . \"attach_\\u0061ll\" = false",
    "log_level = '''\n[mesh]\n'''\ndocker.attach_all = false", "=\n[docker]\nattach_all = false",
  ])
  func aKeyIsReadHoweverItIsWritten(text: String) {
    #expect(GeneratedConfigFile(text: text).texts(of: "docker.attach_all") == ["false"])
  }

  @Test(arguments: [
    ("docker = {}", true), (" [docker]", true), ("log_level = '''\n[docker]\n'''", false),
  ])
  func aSectionIsFoundHoweverItIsWritten(text: String, isPresent: Bool) {
    #expect(GeneratedConfigFile(text: text).hasDocker == isPresent)
  }

  @Test(arguments: [
    ("mesh = { port = 1, relay = false }", "mesh = { port = 2, relay = false }"),
    ("mesh = {}", "mesh = { port = 2 }"),
    ("mesh.port = 1\nmesh.relay = false\n[dns]", "mesh.relay = false\nmesh.port = 2\n[dns]"),
    ("['mesh']\n\"port\" = 1", "['mesh']\nport = 2"),
  ])
  func aKeyIsSetInTheStyleOfItsSection(text: String, expected: String) {
    #expect(GeneratedConfigFile(text: text).setting("mesh.port", to: "2").text == expected + "\n")
  }

  @Test func aBugReportHidesTheSecretsOfAnInvalidFile() {
    let text: String = "mesh = { 'password' = 'first secret' }\n[api]\ntoken = unquoted-secret # x"
    let redactor = SecretRedactor(GeneratedConfigFile(text: text))
    #expect(redactor.configuration == "mesh.password = [redacted]\napi.token = [redacted]\n")
    #expect(redactor.redacted("first secret, unquoted-secret") == "[redacted], [redacted]")
  }
}
