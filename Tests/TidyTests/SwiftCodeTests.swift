// SPDX-License-Identifier: Apache-2.0

import Testing

@Suite struct SwiftCodeTests {
  @Test(arguments: [
    ("a // b", "a     "),
    ("a /* b /* c */ d */ e", "a                   e"),
    ("a \"b // c\" d", "a \"      \" d"),
    ("\"\\\"x\" y", "\"   \" y"),
    ("\"a\\(b + \"c\" + d)e\" f", "\"  (b + \" \" + d) \" f"),
    ("\"\\(f(\"(\"))\" g", "\" (f(\" \"))\" g"),
    ("#\"a\"b\\(c)\\#(d)\"# e", "#\"         (d)\"# e"),
    ("\"\"\"\n a \"b\" \\(c)\n \"\"\" d", "\"\"\"\n        (c)\n \"\"\" d"),
    ("#if DEBUG", "#if DEBUG"),
    ("\"open\nnext", "\"    \nnext"),
    ("/* open", "       "),
    ("\"\\", "\" "),
    ("", ""),
  ])
  func onlyCodeIsLeft(_ source: String, _ code: String) {
    #expect(String(decoding: SwiftCode(source).bytes, as: UTF8.self) == code)
  }

  @Test func anyTextCanBeRead() {
    for file in Repository.ownText {
      let code = SwiftCode(file.text ?? "")
      #expect(code.bytes.count == file.text?.utf8.count, "\(file.path)")
    }
  }
}
