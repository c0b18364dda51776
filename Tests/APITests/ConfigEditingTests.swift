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
}
