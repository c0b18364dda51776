// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import ControlPlane
import Foundation
import Mesh
import MeshAPI
import StatusAPI
import Testing

@testable import APIServer
@testable import Observing

/// Checks backward compatibility with the released API and metrics.
///
/// A failure would break users' scripts or dashboards: restore the missing item.
@Suite struct ReleasedTests {
  @Test func metricsAndTheirLabels() throws {
    let form = try PrometheusForm(MetricsRenderer.text(Self.status, Self.connections))
    let now = form.families.flatMap { family in
      let labels = Set(family.samples.flatMap { $0.labels.keys })
      return ["\(family.name) \(family.kind)"] + labels.map { "\(family.name){\($0)}" }
    }
    try Released.expectAll(of: "metrics", in: Set(now))
  }

  @Test func fieldsOfAnswers() throws {
    let router = WeaveRouterReport(
      Samples.mesh, status: Samples.status, macs: Samples.macs, now: Samples.now)
    let answers = [
      ("GET /status", try JSONCoding.compact(Self.status)),
      ("GET /status/macs", try JSONCoding.compact(Samples.macs)),
      ("GET /status/connections", try JSONCoding.compact(Self.connections)),
      ("GET /status/peers", try JSONCoding.compact(MeshPeerReport.all(in: Samples.mesh))),
      ("GET /status/targets", try JSONCoding.compact(Samples.mesh.targets)),
      ("GET /attachments", try JSONCoding.compact(Samples.attachments)),
      ("POST /attachments", try JSONCoding.compact(Samples.attachments[0])),
      ("DELETE /attachments", try JSONCoding.compact(Samples.attachments)),
      ("POST /trace", try JSONCoding.compact(Samples.trace)),
      ("GET /report", Data(router.weaveReport.written.utf8)),
      ("refusal", try JSONCoding.compact(ErrorReport(error: "e", field: "f", accepted: "a"))),
    ]
    let now = try answers.flatMap { name, json in
      try JSONCoding.decode(JSONFields.self, from: json).lines.map { "\(name) \($0)" }
    }
    try Released.expectAll(of: "answers", in: Set(now))
  }

  /// Each line is a method, a path and, for some, a body as a client of the release sends it.
  @Test func requestsAreStillUnderstood() async throws {
    let service = FakeControlService(mesh: Samples.mesh)
    let requests = try Released.lines("requests")
    #expect(requests.count > 10)
    try await TemporaryDirectory.with { directory in
      try await RunningServer.run(service, at: "\(directory)/weft.sock") { server in
        // Reverse order runs POST (attach) before DELETE (detach).
        for line in requests.sorted(by: >) {
          let words = line.split(separator: " ", maxSplits: 2).map(String.init)
          let (status, answer) = try await Exchange.send(
            words[0], words[1], words.count > 2 ? words[2] : nil, server.path,
            accept: "application/json")
          #expect(status == 200, "\(line): \(String(decoding: answer, as: UTF8.self))")
        }
      }
    }
  }

  /// The sample status, including the mesh summary.
  private static let status: StatusReport = {
    var status = Samples.status
    status.mesh = MeshSummaryReport(Samples.mesh)
    return status
  }()

  private static let connections: [ConnectionReport] = {
    var connections = ConnectionReport.all(in: Samples.mesh, security: Samples.security)
    connections[0].underlay = "socket"
    connections[0].via = connections[0].peer
    return connections
  }()
}
