// SPDX-License-Identifier: Apache-2.0

import APICore
import ControlPlaneTestSupport
import Forwarding
import FoundationEssentials
import Inet
import KubernetesAPI
import Policy
import PolicyComponents
import Replication
import Routing
import Store
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

/// Tests the incremental updates that weft-kube sends after the initial state.
@Suite struct KubernetesChangeTests {
  private func policy(
    _ name: String, in namespace: String, from peer: String
  ) throws
    -> NetworkPolicy
  {
    let text =
      "{metadata: {name: \(name), namespace: \(namespace)}, spec: {ingress: [{from: [\(peer)]}]}}"
    return try PolicyFileParser.read(text.utf8, name: "test")[0]
  }

  private func service(_ number: Int, _ endpoints: [Int]) -> KubernetesService {
    let all = endpoints.map { KubernetesService.Endpoint(read("10.32.0.\($0):80")) }
    return KubernetesService(
      name: "x/s\(number)", clusterIP: read("10.96.0.\(number)"),
      ports: [.init(transport: .tcp, port: 80, nodePort: UInt16(3000 + number), endpoints: all)])
  }

  private func shop() throws -> KubernetesState {
    var state = KubernetesState()
    state.namespaces = ["x": [:]]
    state.pods = [(2, "db"), (3, "web")].map { number, name in
      Workload(
        names: [name], namespace: "x", labels: ["app": name],
        addresses: [read("10.32.0.\(number)")])
    }
    state.policies = [try policy("p", in: "x", from: "{podSelector: {matchLabels: {app: web}}}")]
    state.services = [service(1, [2]), service(2, [3])]
    return state
  }

  /// Applies random changes to two nodes. The first node's incremental result must match a full
  /// recomputation from its store.
  @Test(arguments: testSeeds(4))
  func changesComeToWhatAStartComesTo(seed: UInt64) throws {
    var random = SeededGenerator(seed: seed)
    func draw(_ count: Int) -> Int { random.number(below: count) }
    let peers = [
      "{podSelector: {}}", "{podSelector: {matchLabels: {app: a0}}}",
      "{namespaceSelector: {matchLabels: {team: t0}}}",
      "{namespaceSelector: {}, podSelector: {matchLabels: {app: a1}}}",
    ]
    let (host, other) = (try ClusterHost(1), try ClusterHost(2))
    var state = KubernetesState()
    state.replacesProxy = seed % 2 == 0
    for node in [host, other] { node.send(.replicator(.kubernetes(state))) }
    host.arrive(2, labels: [:], pod: "x/p2")
    host.arrive(3, labels: [:], pod: "y/p3")
    var sizes: Set<Int> = []
    for _ in 0..<80 {
      var change = KubernetesDelta()
      let (number, isGone) = (2 + draw(6), draw(5) == 0)
      let namespace = ["x", "y"][number % 2]
      switch draw(6) {
      case 0, 1:
        let pod = Workload(
          names: ["p\(number)"], namespace: namespace, labels: ["app": "a\(draw(2))"],
          addresses: draw(3) == 0 ? [] : [read("10.32.0.\(number)")])
        change.pods = [pod.fullName: isGone ? nil : pod]
      case 2: change.namespaces = [namespace: isGone ? nil : ["team": "t\(draw(2))"]]
      case 3:
        let one = try policy("n\(draw(2))", in: namespace, from: peers[draw(4)])
        change.policies = [one.fullName: isGone ? nil : one]
      case 4:
        let one = service(number, Array(Set([2 + draw(6), 2 + draw(6)])).sorted())
        change.services = [one.name: isGone ? nil : one]
      default:
        let (port, pod) = (UInt16(4 + draw(4)), 4 + draw(4))
        other.pass(.attachedContainer(PortIndex(port), nil))
        if !isGone { other.arrive(port, labels: [:], pod: "\(["x", "y"][pod % 2])/p\(pod)") }
        other.meet(host)
      }
      host.send(.replicator(.kubernetesChanged(change, length: 1)))
      let fresh = try ClusterHost(1, disk: host.disk, finding: [2, 3])
      fresh.paths = host.paths
      try #require(host.filters.last ?? [:] == fresh.filters.last ?? [:])
      try #require(Set(host.frontends.last ?? []) == Set(fresh.frontends.last ?? []))
      try #require(host.hostFrontends == fresh.hostFrontends)
      sizes.insert((host.filters.last ?? [:]).hashValue)
    }
    #expect(sizes.count > 5)
  }

  @Test func blockWithTheAddressOfANodeAdmitsThatNode() throws {
    let hosts = try (1...3).map { try ClusterHost($0) }
    var state = try shop()
    let block = "{ipBlock: {cidr: 192.0.2.0/24, except: [192.0.2.3/32]}}"
    state.policies = [try policy("p", in: "x", from: block)]
    for (index, host) in hosts.enumerated() {
      state.node = KubernetesState.Node(addresses: [read("192.0.2.\(index + 1)")])
      host.send(.replicator(.kubernetes(state)))
    }
    hosts[0].arrive(2, labels: [:], pod: "x/db")
    for host in hosts.dropFirst() { host.meet(hosts[0]) }
    let verdicts = try ["10.32.9.2", "10.32.9.3", "192.0.2.2"].map {
      try hosts[0].parts.answers(to: PolicyTestRequest(from: $0, to: "x/db", port: "80"))[0].verdict
    }
    #expect(verdicts.map(\.admits) == [true, false, true])
    state.policies = [try policy("p", in: "x", from: "{ipBlock: {cidr: 203.0.113.0/24}}")]
    state.node = KubernetesState.Node(addresses: [read("192.0.2.1")])
    hosts[0].send(.replicator(.kubernetes(state)))
    func admits(_ from: String, _ to: String, _ port: String) throws -> Bool {
      try hosts[0].parts.answers(to: PolicyTestRequest(from: from, to: to, port: port))[0].verdict
        .admits
    }
    #expect(try admits("192.0.2.1", "x/db", "80") && !admits("192.0.2.2", "x/db", "80"))
    let error = #expect(throws: ControlPlaneError.self) { try admits("x/web", "192.0.2.2", "3001") }
    #expect(error?.description.contains("is a node port") == true)
  }

  @Test func serviceOfIPv6AloneIsListedAndItsClientsAreJudged() throws {
    let hosts = try (1...3).map { try ClusterHost($0, prefix: ContainerIPv6Prefix("fd00:77::/96")) }
    var state = try shop()
    let block = "{ipBlock: {cidr: '2001:db8::/64', except: ['2001:db8::3/128']}}"
    state.policies = [try policy("p", in: "x", from: block)]
    var endpoint = KubernetesService.Endpoint(SocketAddress(IPv4Address(bits: 0), port: 80))
    endpoint.ipv6 = IPv6Address("fd00:77::a20:2")
    var six = KubernetesService(name: "x/six", clusterIP: IPv4Address(bits: 0), ports: [])
    six.ipv6 = KubernetesService.IPv6Settings(
      clusterIP: try #require(IPv6Address("fd00:96::6")),
      ports: [.init(transport: .tcp, port: 8, nodePort: nil, endpoints: [endpoint])])
    state.services.append(six)
    for (index, host) in hosts.enumerated() {
      state.node = KubernetesState.Node(addresses: [read("192.0.2.\(index + 1)")])
      state.node?.ipv6Addresses = [try #require(IPv6Address("2001:db8::\(index + 1)"))]
      host.send(.replicator(.kubernetes(state)))
    }
    hosts[0].arrive(2, labels: [:], pod: "x/db")
    for host in hosts.dropFirst() { host.meet(hosts[0]) }
    func admits(_ from: String, _ to: String, _ port: String = "8") throws -> [Bool] {
      try hosts[0].parts.answers(to: PolicyTestRequest(from: from, to: to, port: port))
        .map(\.verdict.admits)
    }
    // Clients: the overlay addresses of nodes 2 and 3, then the node address of node 2.
    for to in ["x/six", "fd00:96::6"] {
      let all = try ["fd00:77::a20:902", "fd00:77::a20:903", "2001:db8::2"].map {
        try admits($0, to)
      }
      #expect(all == [[true], [false], [true]])
    }
    #expect(try admits("x/web", "x/six") == [false])
    #expect(try admits("x/web", "2001:db8:1::1") == [true])
    #expect(six.readyCount() == 1 && six.readyCount { $0.isLocal } == 0)
    let report = KubernetesServiceReport(six, pods: ["fd00:77::a20:2": "x/db"])
    let words = TextReport.text(ofKubernetes: [report]).split(whereSeparator: \.isWhitespace)
    #expect(
      words.suffix(6).joined(separator: " ") == "x/six fd00:96::6 - 8/TCP [fd00:77::a20:2]:80 x/db")
  }

  @Test func changeOfAnEndpointWritesOneRecord() throws {
    let host = try ClusterHost(1)
    host.send(.replicator(.kubernetes(try shop())))
    let before = host.disk.records
    var change = KubernetesDelta()
    change.services = ["x/s1": service(1, [2, 3])]
    host.send(.replicator(.kubernetesChanged(change, length: 1)))
    let changed = host.disk.records.filter { before[$0.key] != $0.value }.keys
    #expect(changed.map { "\($0.kind) \($0.name)" } == ["kubernetes service x/s1"])
  }

  @Test func storeOfAnEarlierVersionIsReadAlsoAfterADowngrade() throws {
    let key = RecordKey(kind: "kubernetes", name: "state")
    let first = try ClusterHost(1)
    first.send(.replicator(.kubernetes(try shop())))
    let head = try JSONCoding.decode(
      KubernetesState.self, from: Data(first.disk.records[key]!.utf8))
    #expect(head.pods.isEmpty && head.policies == [NetworkPolicy(closing: .ingress, in: "x")])
    var disk = first.disk
    disk.records[key] = """
      {"namespaces":{},"pods":[],"policies":[],"replaces_proxy":false,"services":[{\
      "affinity":false,"cluster_ip":"10.96.0.9","external_ips":[],\
      "external_local":false,"internal_local":false,\
      "name":"x/old","ports":[]}]}
      """
    func names(_ host: ClusterHost) -> [String] {
      host.parts.replicator.kubernetesNames.services.map(\.kubernetes.name)
    }
    let upgraded = try ClusterHost(1, disk: disk)
    #expect(names(upgraded) == ["x/old"] && upgraded.parts.policies.count == 0)
    upgraded.send(
      .replicator(
        .kubernetes(
          try JSONCoding.decode(KubernetesState.self, from: Data(disk.records[key]!.utf8)))))
    #expect(names(try ClusterHost(1, disk: upgraded.disk)) == ["x/old"])
  }

  @Test func wholeStateIsAskedForAfterAsManyBytesOfChanges() throws {
    let host = try ClusterHost(1)
    var (state, change) = (try shop(), KubernetesDelta())
    state.revision = 7
    change.namespaces = ["y": [:]]
    host.send(.replicator(.kubernetes(state)), .replicator(.kubernetesChanged(change, length: 100)))
    #expect(host.parts.replicator.kubernetesRevision == 8)
    host.send(.replicator(.kubernetesChanged(change, length: KubernetesState.lengthMax)))
    #expect(host.parts.replicator.kubernetesRevision == nil)
    change.services = ["x/s2": service(1, [])]
    #expect(throws: RequestValidationError.self) { try change.check() }
  }

  @Test func silenceIsAProblemUnlessTheSenderIsAnEarlierOne() throws {
    let host = try ClusterHost(1)
    var state = try shop()
    for revision in [nil, 5 as UInt64] {
      state.revision = revision
      host.send(.replicator(.kubernetes(state)))
      host.wait(61)
      #expect(host.parts.replicator.problems.count == (revision == nil ? 0 : 1))
    }
    host.send(.replicator(.kubernetesChanged(KubernetesDelta(), length: 1)))
    #expect(host.parts.replicator.problems.isEmpty)
  }

  @Test func podsAndServicesAreKnownByTheirNames() throws {
    let host = try ClusterHost(1)
    host.send(.replicator(.kubernetes(try shop())))
    host.arrive(2, labels: [:], pod: "x/db")
    #expect(host.parts.replicator.pod(at: PortIndex(2)) == "x/db")
    for name in ["x/s1", "svc/x/s1", "10.96.0.1"] {
      let answers = try host.parts.answers(
        to: PolicyTestRequest(from: "x/web", to: name, port: "80"))
      let text = TextReport.text(ofAnswers: answers)
      #expect(text.contains("10.32.0.3 (x/web)  10.32.0.2:80 (x/db)  admitted"), "\(text)")
    }
    #expect(throws: ControlPlaneError.self) {
      try host.parts.answers(to: PolicyTestRequest(from: "x/web", to: "x/s1", port: "81"))
    }
    let names = host.parts.replicator.kubernetesNames
    #expect(names.title(of: read("10.96.0.2")) == "Service x/s2")
    #expect(
      TextReport.text(ofKubernetes: names.services).contains("80:3001/TCP  10.32.0.2:80 x/db"))
  }
}
