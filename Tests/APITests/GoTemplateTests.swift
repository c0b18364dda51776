// SPDX-License-Identifier: Apache-2.0

import APICore
import Testing

@testable import APIServer

@Suite struct GoTemplateTests {
  private let report = OrderedJSON.object([
    ("Name", .text("a")), ("Targets", .list([.text("x"), .text("y")])), ("Claims", .null),
    (
      "Peers",
      .list([
        .object([("Name", .text("a")), ("Up", .boolean(true))]),
        .object([("Name", .text("b")), ("Up", .boolean(false))]),
      ])
    ),
  ])

  @Test(arguments: [
    ("{{.Name}} and {{ .Targets }}", "a and [x y]"),
    ("{{len .Peers}} {{.Claims | len}}", "2 0"),
    ("{{range .Peers}}{{if ne .Name $.Name}}{{.}}{{else}}us {{end}}{{end}}", "us {b false}"),
    ("{{range .Claims}}one{{else}}none{{end}}", "none"),
    ("{{with index .Peers 0}}{{json .}}{{end}}", #"{"Name":"a","Up":true}"#),
    (#"{{printf "%-3s|%3d}}\n" .Name (len .Targets)}}"#, "a  |  2}}\n"),
    ("a {{- println .Name 1 -}} b", "aa 1\nb"),
  ])
  func templateMakesItsText(template: String, expected: String) throws {
    #expect(try GoTemplate(template).text(of: report) == expected)
  }

  @Test(arguments: [
    ("{{.Nmae}}", "only Name, Targets"), ("{{.Name", "}} is missing"),
    ("{{end}}", "unexpected {{end}}"),
    ("{{if .Name}}", "has no {{end}}"), ("{{}}", "one value"), ("{{upper .Name}}", "known are"),
    ("{{range .Name}}{{end}}", "needs a list"), ("{{index .Peers 2}}", "element 2"),
    ("{{" + String(repeating: "(", count: 99), "nested deeper"), ("{{$x := 1}}", "variables"),
    (
      String(repeating: "{{range $}}", count: 15) + String(repeating: "x", count: 3000)
        + String(repeating: "{{end}}", count: 15), "output is too large"
    ),
  ])
  func mistakeIsNamed(template: String, reason: String) {
    let error = #expect(throws: ServiceError.self) { try GoTemplate(template).text(of: report) }
    #expect(error?.message.contains(reason) == true)
  }
}
