// SPDX-License-Identifier: Apache-2.0

import APICore
import DNSAPI
import Foundation
import HostAPI
import IPAMAPI
import Inet
import Testing

/// `weft` as podman and netavark call it, against a fake daemon.
@Suite struct NetavarkPluginTests {
  private let service = FakeControlService(mesh: Samples.mesh, allocation: Samples.allocation)

  /// Runs the command once per input, passed on stdin.
  private func call(
    _ arguments: [String], _ inputs: [String]
  ) async throws -> [CommandTests.Outcome] {
    try await TemporaryDirectory.with { directory in
      try await RunningServer.run(service, at: "\(directory)/weft.sock") { server in
        var outcomes: [CommandTests.Outcome] = []
        for input in inputs {
          try Data(input.utf8).write(to: URL(fileURLWithPath: "\(directory)/input"))
          outcomes.append(
            try await CommandTests.run(
              arguments, socket: server.path,
              through: ["/bin/sh", "-c", "exec \"$@\" <\(directory)/input", "-"]))
        }
        return outcomes
      }
    }
  }

  private func json(_ outcome: CommandTests.Outcome) throws -> JSONValue {
    try JSONCoding.decode(JSONValue.self, from: Data(outcome.output.utf8))
  }

  private func expectRefusals(of arguments: [String], _ cases: [(String, String)]) async throws {
    for ((input, reason), outcome) in zip(cases, try await call(arguments, cases.map(\.0))) {
      #expect(outcome.code == 1, "\(input)")
      #expect(try json(outcome)["error"].string?.contains(reason) == true, "\(input): \(outcome)")
    }
  }

  @Test func itTellsItsVersionsAndLeavesWeavesSetupAlone() async throws {
    #expect(try json(await CommandTests.run(["info"]))["api_version"] == .text("1.0.0"))
    let former = try await CommandTests.run(["setup"])
    #expect(former.code == 0 && former.errors.contains("no images to pull"))
  }

  @Test func aNewNetworkGetsTheDefaultSubnetAndKeepsWhatIsNotKnown() async throws {
    let input = #"{"name":"n","later":[1],"options":{"mtu":"1400","label.app":"web"}}"#
    let outcome = try await call(["create"], [input])[0]
    let kept = try json(outcome)
    #expect(
      kept["subnets"].elements.map { $0["subnet"].string } == [
        "\(Samples.allocation.defaultSubnet)"
      ])
    #expect(kept["ipam_options"]["driver"] == .text("weft"))
    #expect(kept["later"] == .list([.integer(1)]))
    #expect(outcome.errors.contains("mtu applies only to bridges"))
  }

  @Test func aNetworkThatCannotWorkIsRefused() async throws {
    func ranged(_ first: String, _ last: String) -> String {
      #"{"subnets":[{"subnet":"10.40.0.0/24","#
        + #""lease_range":{"start_ip":"10.40.\#(first)","end_ip":"10.40.\#(last)"}}]}"#
    }
    try await expectRefusals(
      of: ["create"],
      [
        ("", "not a JSON object"), ("[]", "not a JSON object"),
        (String(repeating: "[", count: 100_000), "not a JSON object"),
        (#"{"ipv6_enabled":true}"#, "--ipv6"), (#"{"routes":[{}]}"#, "--route"),
        (#"{"ipam_options":{"driver":"dhcp"}}"#, "--ipam-driver"),
        (#"{"options":{"isolatd":"false"}}"#, "no option 'isolatd'"),
        (#"{"options":{"isolated":"maybe"}}"#, "true or false"),
        (#"{"options":{"gateway":"224.0.0.1"}}"#, "valid gateway"),
        (#"{"options":{"label.a b":"c"}}"#, "labels like"),
        (#"{"subnets":[{"subnet":"fd00::/64"}]}"#, "IPv6 is not enabled"),
        (#"{"subnets":[{"subnet":"10.40.0.0/24"},{"subnet":"192.168.0.0/24"}]}"#, "is not within"),
        (#"{"subnets":[{"subnet":"10.40.0.0/31"}]}"#, "fewer than 4"),
        (ranged("0.10", "0.20"), "--ip-range"), (ranged("1.1", "1.127"), "--ip-range"),
        (ranged("0.127", "0.1"), "--ip-range"),
      ])
  }

  private func container(ports: String = "", network: String = "", own: String = "") -> String {
    """
    {"port_mappings":[\(ports)],"network":{"subnets":[{"subnet":"10.41.0.0/24"}]\(network)},
     "network_options":{"interface_name":"eth1"\(own)}}
    """
  }

  @Test func optionsAndPortsBecomeOneRequest() async throws {
    let ports = """
      {"host_ip":"0.0.0.0","host_port":53,"container_port":5353,"protocol":"tcp,udp","range":0},
      {"host_ip":"::1","host_port":80,"container_port":80,"protocol":"tcp","range":1}
      """
    let outcomes = try await call(
      ["setup", "/run/netns/c1"],
      [
        container(
          ports: ports, network: #","options":{"isolated":"0","label.a":"1","label.b":"1"}"#,
          own: #","static_mac":"02:00:00:00:00:07","options":{"label.b":"2"}"#),
        container(ports: ports, network: #","internal":true"#),
      ])
    #expect(outcomes.map(\.code) == [0, 0], "\(outcomes)")
    let requests = await service.requests
    try #require(requests.count == 2)
    #expect(
      requests[0].ports?.map(\.description) == ["53:5353/tcp", "53:5353/udp", "[::1]:80:80/tcp"])
    #expect(requests[0].labels == ["a": "1", "b": "2"])
    #expect(requests[0].isolated == false && requests[0].gateway != nil)
    #expect(requests[1].isolated == true && requests[1].gateway == nil && requests[1].ports == nil)
    let interface = try json(outcomes[0])["interfaces"]["eth1"]
    #expect(interface["mac_address"] == .text("02:00:00:00:00:07"))
  }

  @Test func aContainerThatCannotBeAttachedIsRefusedBeforeAnyRequest() async throws {
    func port(_ host: Int, _ range: Int, _ transport: String = "tcp") -> String {
      #"{"host_port":\#(host),"container_port":1,"range":\#(range),"protocol":"\#(transport)"}"#
    }
    try await expectRefusals(
      of: ["setup", "/run/netns/c1"],
      [
        ("{}", "interface_name"), (container(own: #","static_mac":"x""#), "--mac-address"),
        (container(own: #","static_ips":["10.42.0.1"]"#), "not on this network"),
        (container(ports: port(65536, 1)), "host_port"),
        (container(ports: port(65535, 2)), "do not exist"),
        (container(ports: port(0, 1)), "do not exist"),
        (container(ports: port(1, 40000)), "40000 ports"),
        (container(ports: port(80, 1, "icmp")), "unknown protocol"),
        (container(ports: "\(port(80, 3)),\(port(82, 1))"), "overlaps"),
      ])
    #expect(await service.requests.isEmpty)
  }

  @Test func namesThatDNSCannotHaveAreLeftOut() {
    let names = DNSStatusReport(domain: "weave.local.", isComplete: true, timeToLive: 1, port: 53)
    let words = ["db", "DB", "0123456789ab", "api.v2", "a.weave.local", "a..b", "a b", ""]
    #expect(
      names.names(
        among: words + [String(repeating: "x", count: 64)], ofContainer: "0123456789abcdef")
        == ["db", "api.v2.weave.local", "a.weave.local"])
  }

  @Test func eachOfFourInterfacesHasAServerOfItsOwn() {
    var names = DNSStatusReport(domain: "weave.local.", isComplete: true, timeToLive: 1, port: 53)
    names.resolver = OverlayDNS.resolverAddress
    let servers = ["eth0", "eth1", "eth2", "eth3", "net"].compactMap(names.server)
    #expect(
      Set(servers).count == 4 && servers.allSatisfy(OverlayDNS.resolverAddresses.contains))
  }
}
