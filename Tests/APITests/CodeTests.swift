// SPDX-License-Identifier: Apache-2.0

import APICore
import APIServer
import Foundation
import StatusAPI
import Testing

@testable import Observing

@Suite struct CodeTests {
  private static var status: StatusReport {
    var status = Samples.status
    status.problems = []
    status.add([Problem(.underlayDown, "a"), Problem(.underlayDown, "b")])
    return status
  }

  @Test func theManualHasOneLineForEachCode() throws {
    let page = URL(filePath: #filePath).appending(path: "../../../docs/reference/codes.md")
    let text = try String(contentsOf: page.standardized, encoding: .utf8)
    let listed: [[String]] = text.components(separatedBy: "\n## ").dropFirst().map { section in
      let rows: [String] = section.components(separatedBy: "\n").filter { $0.hasPrefix("| `") }
      return rows.map { $0.components(separatedBy: "`")[1] }.sorted()
    }
    let problems: [String] = ProblemCode.allCases.map(\.rawValue).sorted()
    let refusals: [String] = RefusalCode.allCases.map(\.rawValue).sorted()
    #expect(listed == [problems, refusals])
  }

  @Test func theStatusHasMessagesAndCodes() throws {
    let data = try JSONCoding.compact(Self.status)
    let json = String(decoding: data, as: UTF8.self)
    #expect(json.contains(#""problems":["a","b"]"#))
    #expect(json.contains(#""problem_details":[{"code":"underlay_down","message":"a"},"#))
    #expect(try JSONCoding.decode(StatusReport.self, from: data) == Self.status)
    #expect(TextReport.text(Self.status).contains("Code: underlay_down"))
  }

  @Test func answersWithoutCodesAreUnderstood() throws {
    var old = Samples.status
    old.problems = ["a", "Network 10.32.0.0/12 overlaps with existing route 10.0.0.0/8 on host."]
    let status = try JSONCoding.decode(StatusReport.self, from: JSONCoding.compact(old))
    let codes: [ProblemCode] = status.codedProblems.map(\.code)
    #expect(status.problemDetails == nil)
    #expect(codes == [.unknown, .rangeOverlapsRoute])
    let report = try JSONCoding.decode(ErrorReport.self, from: Data(#"{"error":"e"}"#.utf8))
    #expect(report.code == nil)
    #expect(ReleasedMessages.code(ofJoinRefusal: "join with another --name;") == .nameTaken)
  }

  @Test func codesOfLaterVersionsAreTolerated() throws {
    let json = Data(#"{"code":"later","error":"e","message":"m"}"#.utf8)
    #expect(try JSONCoding.decode(Problem.self, from: json) == Problem(.unknown, "m"))
    #expect(try JSONCoding.decode(ErrorReport.self, from: json).code == .unknown)
  }

  @Test func problemsAreCountedByCode() throws {
    let form = try PrometheusForm(MetricsRenderer.text(Self.status, []))
    #expect(form.value("weft_problems_by_code", ["code": "underlay_down"]) == 2)
    #expect(form.value("weft_problems_by_code", ["code": "store_failed"]) == 0)
  }

  @Test func refusalsAreCountedByCode() async throws {
    let service = FakeControlService()
    try await TemporaryDirectory.with { directory in
      try await RunningServer.run(service, at: "\(directory)/weft.sock") { server in
        _ = try await Exchange.send("GET", "/absent", nil, server.path, accept: "application/json")
        let (_, answer) = try await Exchange.send(
          "GET", "/metrics", nil, server.path, accept: "*/*")
        let form = try PrometheusForm(String(decoding: answer, as: UTF8.self))
        #expect(form.value("weft_requests_refused_total", ["code": "unsupported"]) == 1)
        #expect(form.value("weft_requests_refused_total", ["code": "conflict"]) == 0)
      }
    }
  }
}
