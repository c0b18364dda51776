// SPDX-License-Identifier: Apache-2.0

import APICore
import Foundation
import HostAPI
import IPAMAPI
import Mesh
import Testing

/// Tests the IPAM commands of `weft` against a fake daemon.
@Suite struct AddressCommandTests {
  /// Runs each command line and checks its exit code, stdout and stderr.
  private func expect(
    _ expected: [(arguments: String, code: Int32, text: String)],
    of service: FakeControlService = FakeControlService(
      mesh: Samples.mesh, allocation: Samples.allocation)
  ) async throws {
    try await TemporaryDirectory.with { directory in
      try await RunningServer.run(service, at: "\(directory)/weft.sock") { server in
        for (arguments, code, text) in expected {
          let outcome = try await CommandTests.run(
            arguments.split(separator: " ").map(String.init), socket: server.path)
          #expect(outcome.code == code, "\(arguments): \(outcome)")
          #expect(outcome.output + outcome.errors == text, "\(arguments)")
        }
      }
    }
  }

  @Test func attachPrintsWhatWasGranted() async throws {
    let service = FakeControlService(mesh: Samples.mesh, allocation: Samples.allocation)
    try await expect(
      [
        ("attach --netns c1", 0, "10.40.0.1\n"),
        (
          "attach --netns c2 --wait 3 net:10.41.0.0/24 ip:10.32.0.7/12 net:default", 0,
          "10.41.0.1 10.32.0.7 10.40.0.2\n"
        ),
        ("detach --netns c2 ip:10.32.0.7/12", 0, "10.32.0.7\n"),
      ], of: service)
    #expect(await service.requests.map(\.waitSeconds) == [nil, 3])
  }

  @Test func theHostGetsAddressesAndLosesThem() async throws {
    try await expect([
      ("expose", 0, "10.40.0.1\n"), ("expose", 0, "10.40.0.1\n"),
      ("expose net:10.41.0.0/24", 0, "10.40.0.1 10.41.0.1\n"),
      ("hide 10.41.0.1/24", 0, "10.41.0.1\n"), ("hide", 0, "10.40.0.1\n"), ("hide", 0, ""),
    ])
  }

  @Test func theHostIsListedAndHiddenBySubnet() async throws {
    try await expect([
      ("expose net:default net:10.41.0.0/24", 0, "10.40.0.1 10.41.0.1\n"),
      ("hide net:10.42.0.0/24", 0, ""), ("hide net:default", 0, "10.40.0.1\n"),
      ("ps weave:expose", 0, "weave:expose 02:00:00:00:00:01 10.41.0.1/24\n"),
    ])
  }

  @Test func whatIsTakenAwayIsPrintedInTheOrderTyped() async throws {
    let (given, typed) = (
      "net:10.41.0.0/24 net:10.42.0.0/24 net:default", "net:default net:10.42.0.0/24 10.41.0.1/24"
    )
    try await expect([
      ("expose \(given)", 0, "10.41.0.1 10.42.0.1 10.40.0.1\n"),
      ("hide \(typed)", 0, "10.40.0.1 10.42.0.1 10.41.0.1\n"),
      ("attach --netns c1 \(given)", 0, "10.41.0.1 10.42.0.1 10.40.0.1\n"),
      (
        "detach --netns c1 net:default net:10.42.0.0/24 net:10.41.0.0/24", 0,
        "10.40.0.1 10.42.0.1 10.41.0.1\n"
      ),
    ])
  }

  @Test func anAddressMayBeHiddenTwice() async throws {
    try await expect([
      ("expose", 0, "10.40.0.1\n"), ("hide 10.40.0.1/16", 0, "10.40.0.1\n"),
      ("hide 10.40.0.1/16", 0, "weft: this host is not exposed at 10.40.0.1\n"),
    ])
  }

  @Test func calledWeaveItPrintsWeavesTexts() async throws {
    let service = FakeControlService(mesh: Samples.mesh, allocation: Samples.allocation)
    try await TemporaryDirectory.with { directory in
      try await RunningServer.run(service, at: "\(directory)/weft.sock") { server in
        func weave(_ words: String...) async throws -> CommandTests.Outcome {
          try await CommandTests.run(
            words, socket: server.path,
            through: ["/bin/bash", "-c", "exec -a /usr/local/bin/weave \"$@\"", "-"])
        }
        let status = try await weave("status").output
        #expect(status.hasPrefix("\n        Version: ") && status.hasSuffix("\n\n"))
        #expect(status.contains("Service: router\n") && status.contains("Service: ipam\n"))
        #expect(try await weave("status", "connections").output.hasPrefix("<- 10.97.0.2:50155 "))
        #expect(
          try await weave("status", "ipam").output
            == WeaveCompatibleRenderer.shares(Samples.allocation))
        #expect(try await weave("status", "--json").output.hasPrefix("{"))
        let nameless = try await weave("status", "dns")
        #expect(nameless.code == 1 && nameless.errors.contains("names"), "\(nameless)")
        #expect(try await weave("expose").output == "10.40.0.1\n")
        #expect(try await weave("attach", "--pid", "42", "10.41.0.5/24").code == 0)
        #expect(
          try await weave("ps").output
            == "weave:expose 02:00:00:00:00:01 10.40.0.1/16\n"
            + "pid:42 02:00:00:00:00:00 10.41.0.5/24\n"
        )
      }
    }
  }

  @Test func allocationIsShownAndBegun() async throws {
    try await expect([
      ("prime", 0, ""), ("status ipam", 0, TextReport.text(Samples.allocation)),
      ("status ipam --json", 0, try JSONCoding.pretty(Samples.allocation) + "\n"),
    ])
  }

  @Test func deadPeersAreRemovedAndWhoFailedIsNamed() async throws {
    try await expect([
      ("rmpeer hostc", 0, "65536 IPs taken over from hostc\n"),
      (
        "rmpeer hostx hostc", 1,
        "65536 IPs taken over from hostc\nweft: nobody knows a host hostx\n"
      ),
    ])
  }

  @Test func addressesAreHandedOverOnlyIfSomebodyIsThere() async throws {
    try await expect([
      ("reset", 0, "524288 IPs handed over to 02:00:00:00:00:0b(hostb)\n")
    ])
    var mesh = Samples.mesh
    mesh.peers.removeLast(3)
    var allocation = Samples.allocation
    allocation.shares.removeLast(2)
    try await expect(
      [
        (
          "reset", 1,
          "weft: no other host is there to take over 524288 IPs: connect one, or give --force\n"
        ),
        ("reset --force", 0, "524288 IPs left to nobody\n"),
      ], of: FakeControlService(mesh: mesh, allocation: allocation))
    allocation.shares = []
    try await expect(
      [("reset", 0, "there were no IPs to hand over\n")],
      of: FakeControlService(mesh: mesh, allocation: allocation))
  }
}
