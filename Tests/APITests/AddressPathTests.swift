// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import Components
import ControlPlane
import Foundation
import HostAPI
import IPAMAPI
import Inet
import TestSupport
import Testing

@testable import APIServer
@testable import HTTP

/// Tests the Weave-compatible IPAM HTTP endpoints.
@Suite struct AddressPathTests {
  private static func service(
    refusal: ServiceError? = nil, delay: Duration = .zero
  ) -> FakeControlService {
    FakeControlService(
      refusal: refusal, delay: delay, mesh: Samples.mesh, allocation: Samples.allocation)
  }

  private func serve(
    _ service: FakeControlService = service(),
    _ body: @Sendable @escaping (RunningServer) async throws -> Void
  ) async throws {
    try await TemporaryDirectory.with { directory in
      try await RunningServer.run(service, at: "\(directory)/weft.sock", body)
    }
  }

  /// Sends a request such as `POST /ip/c1`; returns the status and body.
  private func sendQuery(
    _ request: String, _ server: RunningServer, accept: String = "*/*"
  ) async throws -> String {
    let words = request.split(separator: " ").map(String.init)
    let (status, answer) = try await Exchange.send(
      words[0], words[1], words.count > 2 ? words[2] : nil, server.path, accept: accept)
    return "\(status) \(String(decoding: answer, as: UTF8.self))"
  }

  @Test func addressesAreAllocatedLookedUpAndFreed() async throws {
    try await serve { server async throws in
      for (request, answer) in [
        ("GET /ip/c1", "200 "), ("POST /ip/c1 check-alive=true", "200 10.40.0.1/16"),
        ("POST /ip/c1", "200 10.40.0.1/16"), ("POST /ip/c2?check-alive=true", "200 10.40.0.2/16"),
        ("POST /ip/c1/10.41.0.0/24", "200 10.41.0.1/24"), ("GET /ip/c1", "200 10.40.0.1/16"),
        ("GET /ip/c1/10.41.0.0/24", "200 10.41.0.1/24"),
        ("GET /ip/c1/10.32.0.0/12", "200 10.40.0.1/16 10.41.0.1/24"),
        (
          "GET /ip",
          #"200 {"owned":[{"addrs":["10.40.0.1/16","10.41.0.1/24"],"containerid":"c1"},"#
            + #"{"addrs":["10.40.0.2/16"],"containerid":"c2"}]}"#
        ),
        ("DELETE /ip/c1/10.41.0.1", "204 "),
        (
          "DELETE /ip/c1/10.41.0.1",
          "400 Unable to free: Free: address 10.41.0.1 not found for c1\n"
        ),
        ("DELETE /ip/c1", "204 "), ("DELETE /ip/c1", "400 Delete: no addresses for c1\n"),
        ("GET /ip/c1/10.32.0.0/12", "200 "),
      ] {
        #expect(try await sendQuery(request, server) == answer, "\(request)")
      }
    }
  }

  @Test func whoHasNoNameIsKnownByTheAddress() async throws {
    try await serve { server async throws in
      for (request, answer) in [
        ("POST /ip/_", "200 10.40.0.1/16"), ("POST /ip/_", "200 10.40.0.2/16"),
        ("PUT /ip/_/10.40.0.9/16", "204 "), ("GET /ip/_", "200 "),
        ("GET /ip/10.40.0.9", "200 10.40.0.9/16"), ("DELETE /ip/10.40.0.9", "204 "),
        ("DELETE /ip/10.40.0.2", "204 "), ("DELETE /ip/_", "400 Delete: no addresses for _\n"),
      ] {
        #expect(try await sendQuery(request, server) == answer, "\(request)")
      }
    }
  }

  @Test func addressesInUseAreClaimed() async throws {
    try await serve { server async throws in
      for (request, answer) in [
        ("PUT /ip/c1/10.40.0.5/16 noErrorOnUnknown=true&check-alive=true", "204 "),
        ("PUT /ip/c1/10.40.0.5/16", "204 "),
        (
          "PUT /ip/c2/10.40.0.5/16",
          "400 Unable to claim: address 10.40.0.5 is already owned by c1\n"
        ),
        ("PUT /ip/%2Frun%2Fnetns%2Fc+3/192.0.2.1/24", "204 "),
      ] {
        #expect(try await sendQuery(request, server) == answer, "\(request)")
      }
      #expect(try await sendQuery("GET /ip", server).contains(#""containerid":"/run/netns/c+3""#))
    }
  }

  @Test func theHostIsOneHolderUnderBothNames() async throws {
    let service = Self.service()
    try await serve(service) { server async throws in
      #expect(try await sendQuery("POST /ip/weave:expose", server) == "200 10.40.0.1/16")
      #expect(try await sendQuery("POST /expose/10.40.0.1/16 skipNAT=true", server) == "204 ")
      #expect(try await sendQuery("GET /ip", server).contains(#""containerid":"weave:expose""#))
      let addresses = [Samples.prefix("10.40.0.1/16")]
      let report = AddressOwnerReport(holder: "weft:expose", addresses: addresses)
      #expect(try await server.sendQuery { try $0.call(API.expose, ExposeHostRequest()) } == report)
      #expect(
        try await server.sendQuery {
          try $0.call(API.hide, UnexposeHostRequest(addresses: addresses))
        }
          == report)
      #expect(
        try await server.sendQuery { try $0.call(API.hide, UnexposeHostRequest()) }.addresses
          .isEmpty)
    }
    #expect(await service.holders().isEmpty)
  }

  @Test func theRangeAndItsOwnersAreTold() async throws {
    try await serve { server async throws in
      let shares = WeaveCompatibleRenderer.shares(Samples.allocation)
      #expect(try await sendQuery("GET /status/ipam", server) == "200 \(shares)")
      #expect(try await sendQuery("GET /ipinfo/defaultsubnet", server) == "200 10.40.0.0/16")
      #expect(try await sendQuery("GET /ipinfo/tracker", server) == "200 ")
      #expect(try await sendQuery("GET /ring", server) == "200 ")
      #expect(try await sendQuery("GET /status", server).contains("\n        Service: ipam\n"))
      #expect(try await server.sendQuery { try $0.call(API.allocation) } == Samples.allocation)
      try await server.sendQuery { try $0.call(API.prime) }
    }
  }

  @Test func addressesOfHostsChangeHands() async throws {
    try await serve { server async throws in
      #expect(
        try await sendQuery("DELETE /peer/hostc", server) == "200 65536 IPs taken over from hostc\n"
      )
      #expect(
        try await sendQuery("DELETE /peer/02:00:00:00:00:0c", server)
          == "200 65536 IPs taken over from 02:00:00:00:00:0c\n")
      #expect(try await sendQuery("DELETE /peer/x", server) == "200 0 IPs taken over from x\n")
      #expect(try await sendQuery("DELETE /peer", server) == "204 ")
      let report = RangeTakeoverReport(peer: Samples.hosts[2], count: 65_536)
      #expect(try await server.sendQuery { try $0.call(API.takeOver, "hostc") } == report)
      await #expect(
        throws: APIClientError.refused(
          status: 404, ErrorReport(error: "nobody knows a host a /?%", code: .notFound))
      ) { try await server.sendQuery { try $0.call(API.takeOver, "a /?%") } }
      #expect(
        try await server.sendQuery { try $0.call(API.leave, false) }
          == LeaveReport(heir: Samples.hosts[1]))
    }
  }

  @Test func whoAsksForJSONGetsIt() async throws {
    try await serve { server async throws in
      for (request, answer) in [
        ("POST /ip/c1", #"200 ["10.40.0.1/16"]"#), ("GET /ip/c1", #"200 ["10.40.0.1/16"]"#),
        ("GET /ipinfo/defaultsubnet", #"200 "10.40.0.0/16""#), ("DELETE /ip/c1", "204 "),
        ("DELETE /ip/c1", #"400 {"code":"invalid_request","error":"Delete: no addresses for c1"}"#),
      ] {
        #expect(
          try await sendQuery(request, server, accept: "application/json") == answer, "\(request)")
      }
    }
  }

  @Test(arguments: [
    ("POST /ip/c1/10.41.0.1/24", "bits after network prefix are not all zero: 10.41.0.1/24"),
    ("GET /ip/c1/10.41.0.0/31", "smaller than minimum size 4: 10.41.0.0/31"),
    ("POST /ip/c1/10.41.0.0/33", "invalid CIDR address: 10.41.0.0/33"),
    ("POST /ip/c1/10.41.0/24", "invalid CIDR address: 10.41.0/24"),
    ("POST /ip/c1/192.0.2.0/24", "range 192.0.2.0/24 out of bounds: 10.32.0.0/12"),
    ("PUT /ip/c1/x/24", "invalid CIDR address: x/24"),
    ("PUT /ip/c1/0.0.0.0/0", "Unable to claim: 0.0.0.0/0 is not the address of a host"),
    ("DELETE /ip/c1/x", "invalid IP Address: x"), ("GET /ip/%1b", "part of the path"),
    ("GET /ip/%f", "part of the path"), ("DELETE /ip/%ff", "part of the path"),
    ("GET /ip/%00", "part of the path"), ("POST /ip/c1 alive=true", "no parameter 'alive'"),
    ("POST /expose/x/12", "unable to parse ip addr: invalid CIDR address: x/12"),
    ("POST /expose/10.32.0.0/12", "10.32.0.0/12 is the address of the subnet itself"),
    ("POST /expose/10.32.0.1/12 skipNAT=maybe", "unable to parse skipNAT option: maybe"),
  ])
  func malformedRequestsAreRefusedWithASentence(request: String, sentence: String) async throws {
    let service = Self.service()
    try await serve(service) { server async throws in
      let answer = try await sendQuery(request, server)
      #expect(answer.hasPrefix("400 ") && answer.contains(sentence), "\(answer)")
    }
    #expect(await service.addresses.isEmpty)
  }

  @Test(arguments: [
    ("DELETE /ip//10.32.0.1", 404), ("GET /ip/c1/10.32.0.0/12/x", 404), ("GET /ip/c1/x", 405),
    ("PUT /ip/c1", 405), ("POST /ring", 405), ("GET /peer/x", 405), ("GET /ip/c1/", 200),
    ("GET /ipinfo", 404), ("GET /expose", 405),
  ])
  func otherPathsAndMethodsAreNotGuessedAt(request: String, status: Int) async throws {
    try await serve { server async throws in
      #expect(try await sendQuery(request, server).hasPrefix("\(status) "))
    }
  }

  @Test(arguments: [
    "GET /ip", "GET /ip/c1", "POST /ip/c1", "DELETE /ip/c1", "GET /ip/c1/10.32.0.0/12",
    "POST /ip/c1/10.32.0.0/12", "PUT /ip/c1/10.32.0.1/12", "DELETE /ip/c1/10.32.0.1", "GET /ring",
    "GET /ipinfo/defaultsubnet", "GET /ipinfo/tracker", "GET /status/ipam", "DELETE /peer",
    "DELETE /peer/x",
  ])
  func withoutAnAllocationTheReasonIsTold(request: String) async throws {
    try await serve(FakeControlService()) { server async throws in
      let reason = ControlPlaneError.noMesh.description
      #expect(try await sendQuery(request, server) == "404 \(reason)\n")
    }
    try await serve(FakeControlService(mesh: Samples.mesh)) { server async throws in
      #expect(
        try await sendQuery(request, server).hasPrefix("404 this weftd gives out no addresses; "))
    }
    var off = Samples.allocation
    off.phase = .off
    off.problems = ["eth0 has 10.32.0.1/8"]
    try await serve(FakeControlService(allocation: off)) { server async throws in
      let answer = try await sendQuery(request, server)
      #expect(
        request == "GET /status/ipam"
          ? answer.hasPrefix("200 ") : answer == "404 eth0 has 10.32.0.1/8\n")
    }
  }

  @Test(arguments: [
    ("POST", "/ip/c1", nil), ("POST", "/ip/c1/10.32.0.0/12", nil),
    ("PUT", "/ip/c1/10.32.0.1/12", nil), ("GET", "/ring", nil), ("DELETE", "/peer/hostc", nil),
    ("POST", "/attachments", #"{"pid":1}"#), ("POST", "/expose", "{}"),
  ])
  func whoLeavesWaitsNoMore(method: String, path: String, body: String?) async throws {
    let service = Self.service(delay: .seconds(60))
    try await serve(service) { server in
      let exchange = HTTPExchange(
        socketPath: server.path, timeout: .seconds(1), responseLengthMax: 1000)
      await #expect(throws: HTTPExchange.Failure.timedOut) {
        try await blocking { try exchange.send(method, path, body: body.map { Array($0.utf8) }) }
      }
      var deadline = PollingDeadline()
      while await service.waitsGivenUp == 0, try await deadline.suspend() {}
      #expect(await service.waits == 1)
      #expect(await service.waitsGivenUp == 1)
    }
    #expect(await service.addresses.isEmpty)
  }

  @Test func aStopOfTheServerEndsTheWait() async throws {
    let service = Self.service(delay: .seconds(60))
    try await serve(service) { server async throws in
      async let answer = sendQuery("POST /ip/c1", server)
      var deadline = PollingDeadline()
      while await service.waits == 0, try await deadline.suspend() {}
      #expect(await service.waits == 1)
      await server.stop()
      #expect(try await answer == "503 weftd is stopping\n")
    }
  }

  @Test func theClientWaitsAsLongAsItsRequest() async throws {
    let service = Self.service(delay: .milliseconds(1500))
    try await serve(service) { server in
      let client = APIClient(socketPath: server.path, timeout: .seconds(1))
      let report = try await blocking {
        try client.call(API.attach, AttachRequest(pid: 1, waitSeconds: 20))
      }
      #expect(report.granted == [Samples.prefix("10.40.0.1/16")])
    }
  }
}
