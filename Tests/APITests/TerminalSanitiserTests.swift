// SPDX-License-Identifier: Apache-2.0

import APICore
import Foundation
import Testing

@Suite struct TerminalSanitiserTests {
  @Test func codesAreShownEscapedAndJSONMeansTheSame() throws {
    let text = "é\u{1B}[2J\u{9B}\u{7F}\r\u{202E}\u{E0001}\\\n"
    #expect(
      TerminalSanitiser.line(text) == #"é\u001B[2J\u009B\u007F\u000D\u202E\uDB40\uDC01\\u000A"#)
    let json = TerminalSanitiser.lines(try JSONCoding.pretty([text]))
    #expect(try JSONCoding.decode([String].self, from: Data(json.utf8)) == [text])
  }

  @Test(arguments: [
    "weft --$0", "weft policy apply /nowhere/$0", "weft ps --socket /nowhere/$0",
    "weftd --replace $0",
    "weftd --check /nowhere/$0",
  ])
  func errorRepeatsNoEscapeCode(command: String) async throws {
    let script = BuiltProgram.path("") + "/" + command + " 2>&1"
    let output = try await BuiltProgram.output(ofFile: "/bin/sh", ["-c", script, "x\u{1B}c"])
    let text = String(decoding: output, as: UTF8.self)
    #expect(!output.contains(0x1B) && text.contains(#"x\u"#), "\(text)")
  }
}
