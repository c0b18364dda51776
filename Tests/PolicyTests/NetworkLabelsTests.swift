// SPDX-License-Identifier: Apache-2.0

import APICore
import Inet
import Policy
import PolicyRules
import Routing
import Testing

@Suite struct NetworkLabelsTests {
  @Test func extraHostsHaveTheFormsOfDockerAndPodman() throws {
    let lines = ["A;b:192.0.2.1", "a=[2001:db8::1]", "host:host-gateway", "c:nonsense", ":", "d"]
    let hosts = try #require(ExtraHosts(lines, gateways: ["172.17.0.1"]))
    #expect(hosts.names == ["a", "b", "host"])
    #expect(hosts["a"].map(\.description) == ["192.0.2.1", "2001:db8::1"])
    #expect(hosts["host"].map(\.description) == ["172.17.0.1"])
    #expect(ExtraHosts((0..<99).map { "h\($0):192.0.2.1" })?.names.count == 64)
  }

  @Test(arguments: [
    ("*:443", "80/tcp", true), ("*:53", "53/udp", true), ("web:80", "80/tcp", true),
    ("none", "80", true), ("*", "53/udp", false), ("192.0.2.0/24:79-80", "80/tcp", false),
    ("*:81", "8081/tcp", false), ("none", "8082/tcp", false),
  ])
  func aPublishedPortNeedsAnEntryForOutsiders(allow: String, port: String, isClosed: Bool) throws {
    let labels = ["weft.allow": allow, "weft.service": "81:8081, 82:8082", "weft.publish": "9:82"]
    var check = ClosedPortCheck(try NetworkLabels(labels))
    check.add(port: "22/tcp", publishedAt: "127.0.0.1")
    check.add(port: port, publishedAt: "0.0.0.0")
    #expect((check.warning != nil) == isClosed)
  }

  @Test func aBandwidthHasARateForEachDirection() {
    let (low, high) = (Bandwidth.Limit(rate: 1500), Bandwidth.Limit(rate: 2_000_000_000))
    #expect(Bandwidth(label: "1.5kbit") == Bandwidth(ingress: low, egress: low))
    #expect(Bandwidth(label: "out-2Gbit") == Bandwidth(ingress: nil, egress: high))
    for label in ["in-1.5kbit_out-2000mbit", "out-2gbit, in-1.5kbit"] {
      #expect(Bandwidth(label: label) == Bandwidth(ingress: low, egress: high))
    }
  }

  @Test(arguments: [
    "", "20", "20mb", "mbit", "0.9kbit", "-1mbit", "1e3mbit", "1.2.3mbit", "up-1mbit",
    "1mbit_in-2mbit", "99999999999999999999gbit",
  ])
  func anInvalidBandwidthIsRefused(value: String) {
    #expect(throws: RequestValidationError.self) { try NetworkLabels(["weft.bandwidth": value]) }
    #expect(throws: RequestValidationError.self) { try Labels.check(["weft.bandwidth": value]) }
  }

  @Test func anImageOpensNoBridge() {
    let labels = ["weft.bridges": "shared"]
    #expect(ContainerDeclaration(name: "c", labels: labels, image: [:])?.openBridges == ["shared"])
    #expect(ContainerDeclaration(name: "c", labels: labels, image: labels) == nil)
    #expect(ContainerDeclaration(name: "c", labels: labels, image: nil) == nil)
  }

  @Test func allFormsAreParsed() throws {
    let labels = try NetworkLabels([
      "weft.service": "Web=80:8080, 53/udp", "weft.publish": "443:80@VPS 443:80@edge",
      "weft.allow": " none\n",
      "weft.egress": "db, *.example.com:443\n192.0.2.0/24:1-9/udp [2001:db8::1]:22 */sctp",
    ])
    #expect(labels.serviceName == "web" && labels.rules[.ingress] == [])
    #expect(labels.ports.map(\.description) == ["80:8080/tcp", "53:53/udp"])
    #expect(labels.published.map(\.host) == ["vps", "edge"])
    #expect(labels.rules[.egress]?.map(\.transport) == [nil, .tcp, .udp, .tcp, .sctp])
    #expect(labels.rules[.egress]?[2].ports == 1...9)
  }

  @Test(arguments: [
    ("bridges", ""), ("bridges", "../shared"), ("bridges", "a?b"),
    ("service", ""), ("service", "="), ("service", "0"), ("service", "80,80:81"),
    ("service", "80@a"), ("service", "1:2:3"), ("service", "80/sctp"), ("publish", "443:81"),
    ("service", "wg0:80:80"), ("publish", "wg0:80"), ("publish", "0.0.0.0:80:80"),
    ("publish", "fd00::1:80:80"), ("publish", "wg*:80:80"), ("publish", "80, wg0:80:80"),
    ("publish", "80@"), ("publish", "@"), ("publish", "80, 80@a"), ("allow", "none, web"),
    ("allow", "5432"), ("allow", "*.example.com"), ("allow", "web:"), ("allow", "web:9-1"),
    ("egress", "db:65536"), ("egress", "10.0.0.256"), ("egress", "::1"), ("egress", "]"),
    ("egress", "https://example.com"), ("egress", String(repeating: "a,", count: 65)),
  ])
  func anInvalidValueClosesTheContainer(key: String, value: String) {
    let labels = ["weft.service": "80"].merging(["weft.\(key)": value]) { $1 }
    let declaration = ContainerDeclaration(name: "c", labels: labels, image: [:])
    #expect(declaration?.error?.hasPrefix("the label weft.\(key) ") == true)
    #expect(declaration?.hasPolicy == true && declaration?.service == nil)
  }

  @Test(arguments: [
    "weft.alow", "Weft.Allow", "weft_allow", "wfet.allow", "weft.allowed", "weft.ingress",
    "weft.allow: db", "weft.allow ", "weft.allow.tcp", "weft.ingress.from", "weft.db.allow",
  ])
  func aMisspeltKeyClosesTheContainerUnlessItIsTheImages(key: String) {
    let labels = [key: "db"]
    let declaration = ContainerDeclaration(name: "c", labels: labels, image: [:])
    #expect(declaration?.error?.contains("weft.allow instead") == true)
    #expect(ContainerDeclaration.relevantKeys(of: labels) == [key])
    #expect(ContainerDeclaration(name: "c", labels: labels, image: labels) == nil)
  }

  @Test(arguments: ["weft.deny", "weft.egress.allow", "weft.policy", "weft.isolated", "weft_block"])
  func aKeyThatSeemsToRestrictClosesTheContainer(key: String) {
    #expect(ContainerDeclaration(name: "c", labels: [key: "x"], image: [:])?.error != nil)
  }

  @Test(arguments: ["weft.owner", "weft.servers.note", "weft."])
  func anyOtherKeyOfWeftIsReported(key: String) {
    let declaration = ContainerDeclaration(name: "c", labels: [key: "x"], image: [:])
    #expect(declaration?.unknownKeysWarning?.contains("'\(key)'") == true)
    #expect(declaration?.hasPolicy == false)
  }

  @Test func oneNetworkNamespaceHasOneValueForEachLabel() throws {
    func member(_ labels: [String: String]) throws -> ContainerDeclaration {
      try #require(ContainerDeclaration(name: "c", labels: labels, image: [:]))
    }
    let pod = try ContainerDeclaration(name: "pod")
      .sharingNamespace(with: member(["weft.egress": "none"]))
      .sharingNamespace(with: member(["weft.egress": "none", "weft.service": "80"]))
    #expect(pod.parsed?.rules[.egress] == [] && pod.service == "pod")
    let conflict = try pod.sharingNamespace(with: member(["weft.egress": "*"]))
    #expect(conflict.error?.contains("different values") == true && conflict.hasPolicy)
  }

  @Test(arguments: [
    "", "weft", "weft.own", "weft.proxy", "weftlab.policy", "west.service", "allow",
  ])
  func otherKeysAreOrdinaryLabels(key: String) {
    #expect(ContainerDeclaration(name: "c", labels: [key: "x"], image: [:]) == nil)
  }

  @Test func labelsOfAnImageCountOnlyIfTheRequestRepeatsThem() {
    let image = [
      "weft.service": "80", "com.docker.compose.service": "web", "weft.own": "1 weft.service",
    ]
    #expect(ContainerDeclaration(name: "c", labels: image, image: image) == nil)
    var labels = image
    labels["weft.own"] = "2 weft.service"
    #expect(ContainerDeclaration(name: "c", labels: labels, image: image)?.service == "c")
    labels["com.docker.compose.config-hash"] = "3"
    #expect(ContainerDeclaration(name: "c", labels: labels, image: image)?.service == "web")
    labels["com.docker.compose.oneoff"] = "True"
    #expect(ContainerDeclaration(name: "c", labels: labels, image: image)?.service == nil)
  }

  @Test func anIntersectionKeepsOnlyTheNamesThatBothFiltersAllow() {
    func filter(_ names: String...) -> PortFilter {
      var filter = PortFilter(egress: [
        FilterRule("names", admits: true, peers: [], ipv6Peers: [], domainNames: names),
        FilterRule("block", admits: true, peers: [IPv4Address(bits: 1)...IPv4Address(bits: 2)]),
        FilterRule("rest", admits: false),
      ])
      filter.externalNames = .listed
      return filter
    }
    let both = filter("*.example.com").intersection(
      filter("a.example.com", "example.org"), prefix: nil)
    #expect(both.egress.flatMap(\.domainNames) == ["a.example.com"])
  }
}
