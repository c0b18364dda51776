// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerRuntimeAPI
import DNSAPI
import Inet
import Testing

@testable import DockerProxy

/// Tests rewriting of container create requests. `Tests/Clients/articles` covers a real Docker.
@Suite struct CreationTests {
  private func request(_ body: String, name: String = "db") throws -> ContainerCreateRequest {
    try #require(
      ContainerCreateRequest(target: "/containers/create?name=\(name)", body: Array(body.utf8)))
  }

  @Test func resolverGoesFirstAndAllElseStays() throws {
    var one = try request(
      #"{"hostconfig":{"dns":["192.0.2.53"],"Memory":9223372036854775807},"Cmd":null}"#)
    one.put(resolver: OverlayDNS.resolverAddress)
    one.putHostName(in: "weave.local")
    let expected = try request(
      #"{"hostconfig":{"dns":["169.254.87.53","192.0.2.53"],"Memory":9223372036854775807},"#
        + #""Cmd":null,"Hostname":"db","Domainname":"weave.local"}"#)
    #expect(one.body == expected.body)
  }

  @Test(arguments: [
    ("", "169.254.87.55"), (#""169.254.87.53","169.254.87.55""#, "169.254.87.55"),
    (#""169.254.87.53","169.254.87.55","192.0.2.53""#, "192.0.2.53"),
  ])
  func onlyAContainerWithoutItsOwnServersGetsTheFallback(given: String, second: String) throws {
    var one = try request(#"{"HostConfig":{"Dns":[\#(given)]}}"#)
    one.put(resolver: OverlayDNS.resolverAddress)
    #expect(one.body["HostConfig"]["Dns"] == .list([.text("169.254.87.53"), .text(second)]))
  }

  @Test(arguments: [
    ("", "timeout:1 attempts:1", ["timeout:5", "attempts:1"], false),
    (#""rotate timeout:4""#, "ndots:2", ["rotate", "timeout:5"], true),
    (#""ndots:2""#, "timeout:1", ["ndots:2"], false), ("", "timeout:5 timeout:x", [], false),
  ])
  func aResolverTimeoutOutlastsDockersWaitForWeft(
    given: String, inherited: String, expected: [String], warns: Bool
  ) throws {
    var one = try request(#"{"HostConfig":{"DnsOptions":[\#(given)]}}"#)
    one.put(resolver: OverlayDNS.resolverAddress)
    let defaults = ResolverConfiguration(text: "# options timeout:2\noptions \(inherited)").options
    let warning = one.raiseResolverTimeout(defaultOptions: defaults)
    #expect(one.body["HostConfig"]["DnsOptions"].elements.compactMap(\.string) == expected)
    #expect((warning != nil) == warns)
  }

  @Test func aResolverTimeoutStaysWithoutASecondServer() throws {
    var one = try request("{}")
    one.put(resolver: OverlayDNS.resolverAddress, hasFallback: false)
    _ = one.raiseResolverTimeout(defaultOptions: ["timeout:1"])
    #expect(one.body["HostConfig"]["DnsOptions"] == .null)
  }

  @Test(arguments: [
    (#"{"Hostname":"own"}"#, "db"), (#"{"HostConfig":{"UTSMode":"host"}}"#, "db"), ("{}", ""),
    ("{}", String(repeating: "a", count: 64)),
  ])
  func hostNameIsLeftAlone(body: String, name: String) throws {
    var one = try request(body, name: name)
    one.putHostName(in: "weave.local")
    #expect(one.body == (try request(body).body))
  }

  @Test(arguments: ["", "host"]) func aUserNamespaceGetsNoDomainName(mode: String) throws {
    var one = try request(#"{"HostConfig":{"UsernsMode":"\#(mode)"}}"#)
    one.putHostName(in: "weave.local", remapsUsers: true)
    #expect(one.body["Hostname"] == .text("db"))
    #expect((one.body["Domainname"] == .null) == mode.isEmpty)
  }

  @Test func dockerdsFlagsAreReadInBothForms() {
    let line = DockerdCommandLine(["dockerd", "--dns", "a", "--dns-search=b", "--dns=c"])
    #expect(line.values(of: "--dns") == ["a", "c"])
  }

  @Test func successorOfComposeHasTheNameThatItWillGet() throws {
    var one = try request("{}", name: "0123456789ab_shop-web-1")
    one.putHostName(in: "weave.local")
    #expect(one.body["Hostname"] == .text("shop-web-1"))
  }

  @Test func onlyContainersWithANetworkOfTheirOwnAreChanged() throws {
    for mode in ["host", "none", "container:a"] {
      #expect(try request(#"{"HostConfig":{"NetworkMode":"\#(mode)"}}"#).networks == nil)
    }
    let two = #"{"NetworkingConfig":{"EndpointsConfig":{"default":{},"shop":{}}}}"#
    #expect(try request(two).networks == ["bridge", "shop"])
  }

  @Test func optionsThatDockerHasStoredAreRead() throws {
    let identifier = String(repeating: "a", count: 64)
    let stored = [
      "weft.container": identifier, "weft.addresses": "net:default net:10.40.0.0/24",
      "weft.name": "db", "weft.hosts": "/d/containers/\(identifier)/hosts",
      "weft.hostname": "db.weave.local", "weft.moved": "true",
    ]
    let endpoint = try #require(DockerProxyEndpointOptions(options: stored))
    #expect(endpoint.options == stored && endpoint.addresses.first == .defaultSubnet)
    #expect(DockerProxyEndpointOptions(options: ["weft.container": "../a"]) == nil)
  }

  @Test func aMappedAddressIsUnmappedAndLaterRemoved() throws {
    let file = DockerHostsFile(path: "", hostname: "db", domain: nil)
    let own = try #require(IPv4Address("10.40.0.2"))
    let kept = "127.0.0.1\tlocalhost\n::ffff:10.40.0.22\tdb\n10.40.0.2\tpinned\n"
    let text = DockerHostsFile.unmapping(own, in: kept + "::ffff:10.40.0.2\tdb\n")
    #expect(text == kept + "10.40.0.2\tdb\n")
    #expect(file.text(text, without: [own]) == kept)
  }

  @Test func hostNameLeadsToTheOverlayAlone() throws {
    let file = DockerHostsFile(path: "", hostname: "db", domain: "weave.local")
    let own = [try #require(IPv4Address("10.32.0.1"))]
    let kept = "127.0.0.1\tlocalhost\n172.17.0.3\tlinked\n"
    let text = file.text(kept + "172.17.0.2\tdb.weave.local db\n", own, more: ["10.32.0.9\tx"])
    #expect(text == kept + "10.32.0.9\tx\n10.32.0.1\tdb.weave.local db\n")
    #expect(file.text(text, own, more: ["10.32.0.9\tx"]) == text)
  }
}
