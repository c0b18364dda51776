// SPDX-License-Identifier: Apache-2.0

import APICore
import DNSAPI
import Foundation
import HostAPI
import Inet
import TestSupport
import Testing

@testable import APIServer

/// Tests the Weave-compatible DNS endpoints and the DNS commands of `weft`.
@Suite struct NamePathTests {
  private static var names: DNSStatusReport {
    var report = DNSStatusReport(domain: "weave.local.", isComplete: true, timeToLive: 1, port: 53)
    report.addresses = [read("10.32.0.1")]
    report.servers = [read("192.0.2.53")]
    report.count = 2
    report.ownCount = 1
    report.entries = [
      DNSEntryReport(
        hostname: "c1.weave.local.", address: read("10.32.0.7"), container: "/run/netns/c1",
        origin: Samples.hosts[0], version: 2),
      DNSEntryReport(
        hostname: "old.weave.local.", address: read("10.32.0.8"), container: "c1abcdef01234567",
        origin: Samples.hosts[1], version: 1, removedAt: 1_700_000_000),
    ]
    return report
  }

  private static func service() -> FakeControlService {
    FakeControlService(mesh: Samples.mesh, names: names)
  }

  private func serve(
    _ service: FakeControlService = service(),
    _ body: @Sendable @escaping (RunningServer) async throws -> Void
  ) async throws {
    try await TemporaryDirectory.with { directory in
      try await RunningServer.run(service, at: "\(directory)/weft.sock", body)
    }
  }

  private func sendQuery(_ request: String, _ server: RunningServer) async throws -> String {
    let words = request.split(separator: " ").map(String.init)
    let (status, answer) = try await Exchange.send(
      words[0], words[1], words.count > 2 ? words[2] : nil, server.path, accept: "*/*")
    return "\(status) \(String(decoding: answer, as: UTF8.self))"
  }

  @Test func pathsOfWeaveAnswerAsTheyDid() async throws {
    try await serve { server async throws in
      for (request, answer) in [
        ("GET /domain", "200 weave.local."), ("GET /dns-address", "200 10.32.0.1"),
        ("GET /dns-address-port", "200 10.32.0.1:53"),
        ("GET /status/dns", "200 c1           10.32.0.7                 c1 02:00:00:00:00:0a\n"),
        ("PUT /name/c2/10.32.0.9?fqdn=db.weave.local", "204 "),
        ("PUT /name/c2/10.32.0.9 fqdn=web.weave.local.&check-alive=true", "204 "),
        ("PUT /name/c2/10.32.0.9 fqdn=www.example.org", "204 "),
        ("PUT /name/c2/nowhere fqdn=db.weave.local", "400 invalid IP address: nowhere\n"),
        ("DELETE /name/c2/10.32.0.9 fqdn=db.weave.local", "204 "), ("DELETE /name/c2", "204 "),
        ("DELETE /name", "204 "), ("GET /name", "200 []"),
      ] {
        #expect(try await sendQuery(request, server) == answer, "\(request)")
      }
    }
  }

  @Test func entriesAreThoseThatWeaveTells() async throws {
    try await serve { server async throws in
      let first =
        #"{"Addr":"10.32.0.7","ContainerID":"/run/netns/c1","Hostname":"c1.weave.local.","#
        + #""Origin":2199023255562,"Tombstone":0,"Version":2}"#
      #expect(try await sendQuery("GET /name", server).hasPrefix("200 [\(first),"))
    }
  }

  @Test func withoutNamesThePathsSayWhatIsMissing() async throws {
    try await serve(FakeControlService(mesh: Samples.mesh)) { server async throws in
      for path in ["/domain", "/name", "/status/dns", "/dns-address"] {
        let answer = try await sendQuery("GET \(path)", server)
        #expect(answer.hasPrefix("404 ") && answer.contains("[dns]"), "\(path)")
      }
    }
  }

  @Test func commandsAskForWhatTheyWereTold() async throws {
    let service = Self.service()
    try await serve(service) { server async throws in
      for (line, code, text) in [
        ("dns-args", 0, "--dns=10.32.0.1 --dns-search=weave.local."),
        ("dns-lookup c1", 0, "10.32.0.7\n"), ("dns-lookup c9", 0, ""),
        ("dns-add c1 -h db", 0, ""), ("dns-add 10.32.0.9 10.32.0.10 -h db.weave.local", 0, ""),
        ("dns-remove 10.32.0.9", 0, ""), ("dns-balance web weighted --weight 10.32.0.1=3", 0, ""),
        ("attach --netns c3 --name a --name b 10.32.0.5/12", 0, "10.32.0.5\n"),
        ("attach --netns c4 --without-dns 10.32.0.6/12", 0, "10.32.0.6\n"),
        ("status dns", 0, "c1           10.32.0.7                 c1 02:00:00:00:00:0a\n"),
      ] as [(String, Int32, String)] {
        let outcome = try await CommandTests.run(
          line.split(separator: " ").map(String.init), socket: server.path)
        #expect(outcome.code == code && outcome.errors == "", "\(line): \(outcome)")
        if !line.hasPrefix("status") { #expect(outcome.output == text, "\(line)") }
      }
      for (line, reason) in [
        ("dns-add 10.32.0.9", "needs a name"), ("dns-add c1 c2 -h x", "comes after"),
        ("dns-add 192.0.2.300 -h a", "is not an IPv4 address"),
        ("dns-remove 192.0.2.7/24", "is not an IPv4 address"),
        ("dns-remove", "request is empty"), ("dns-balance web", "nothing is to be changed"),
        ("dns-balance web --weight 10.32.0.1", "is not a valid weight"),
        ("attach --netns c3 --name a --without-dns", "--without-dns"),
      ] {
        let outcome = try await CommandTests.run(
          line.split(separator: " ").map(String.init), socket: server.path)
        #expect(outcome.code == 64 && outcome.errors.contains(reason), "\(line): \(outcome)")
      }
    }
    #expect(
      await service.nameRequests == [
        DNSRecordRequest(hostname: "db", container: "c1"),
        DNSRecordRequest(
          hostname: "db.weave.local", addresses: [read("10.32.0.9"), read("10.32.0.10")]),
        DNSRecordRequest(addresses: [read("10.32.0.9")]),
      ])
    #expect(await service.requests.map(\.names) == [["a", "b"], []])
    #expect(await service.balanceRequests.map(\.weights) == [[read("10.32.0.1"): 3]])
  }
}
