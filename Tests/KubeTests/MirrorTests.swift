// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import FoundationEssentials
import Inet
import KubernetesAPI
import Policy
import TestSupport
import Testing

@testable import weft_kube

/// A fake Kubernetes API server that lists canned objects and keeps watches open.
private final class Stage {
  final class Answer: HTTPTransfer {
    var piece: ResponseChunk

    init(_ status: Int, _ text: String, isLast: Bool = true) {
      piece = ResponseChunk(status: status, bytes: Array(text.utf8), isLast: isLast)
    }

    func next(waiting: Bool) -> ResponseChunk {
      defer { piece.bytes = [] }
      return piece
    }
  }

  var items: [String: [String]] = ["namespaces": [#"{"metadata":{"name":"x"}}"#]]
  /// Requests whose path contains this string get a 404.
  var missing: String = "k8s.io/v1/endpointslices"
  var watches: [String: Answer] = [:]
  var now: ContinuousClock.Instant = .now

  func mirror() throws -> ClusterCache {
    var mirror = try ClusterCache(
      KubernetesClient { self.answer($0.path) }, Settings(["WEFT_NODE_NAME": "a"]))
    run(&mirror)
    return mirror
  }

  func run(_ mirror: inout ClusterCache) {
    for _ in 0..<8 {
      now += Backoff.pauseMax
      _ = mirror.advance(at: now)
    }
  }

  func add(pod: String, to mirror: inout ClusterCache) { emit("ADDED", "pods", pod, to: &mirror) }

  func emit(_ type: String, _ kind: String, _ object: String, to mirror: inout ClusterCache) {
    watches[kind]?.piece.bytes = Array(#"{"type":"\#(type)","object":\#(object)}\#n"#.utf8)
    _ = mirror.advance(at: now)
  }

  private func answer(_ path: String) -> Answer {
    guard !path.contains(missing) else { return Answer(404, "") }
    let kind = String(path.prefix { $0 != "?" }.split(separator: "/").last ?? "")
    guard path.contains("watch=true") else {
      let list = (items[kind] ?? []).joined(separator: ",")
      return Answer(200, #"{"metadata":{"resourceVersion":"1"},"items":[\#(list)]}"#)
    }
    let answer = Answer(200, "", isLast: false)
    watches[kind] = answer
    return answer
  }
}

/// A fake weftd that stores the cluster state it receives.
private final class Daemon: ClusterStateSink {
  var failure: APIClientError?
  var revision: UInt64?
  /// A summary of each accepted request.
  var requests: [String] = []
  var pods: [String: Workload] = [:]
  var services: [String: KubernetesService] = [:]

  func set(_ state: KubernetesState) throws(APIClientError) {
    if let failure { throw failure }
    requests.append("all \(state.pods.count)")
    revision = state.revision
    pods = Dictionary(uniqueKeysWithValues: state.pods.map { ($0.fullName, $0) })
    services = Dictionary(uniqueKeysWithValues: state.services.map { ($0.name, $0) })
  }

  func apply(_ sent: KubernetesDelta) throws(APIClientError) {
    if let failure { throw failure }
    guard let change = try? JSONCoding.decode(KubernetesDelta.self, from: JSONCoding.compact(sent))
    else { throw .broken(path: "", reason: "no change") }
    guard change.revision == revision else { throw .refused(status: 409, ErrorReport(error: "")) }
    revision = change.revision + 1
    let keys = (Array(change.pods.keys) + change.services.keys).sorted()
    requests.append(change.isEmpty ? "sign" : keys.joined(separator: " "))
    for (key, pod) in change.pods { pods[key] = pod }
    for (key, service) in change.services { services[key] = service }
  }
}

private func pod(
  _ name: String, at ip: String = "", node: String = "a", phase: String = "Running",
  namespace: String = "x", metadata: String = "", spec: String = ""
) -> String {
  """
  {"metadata":{"name":"\(name)","namespace":"\(namespace)","resourceVersion":"2"\(metadata)},\
  "spec":{"nodeName":"\(node)"\(spec)},"status":{"phase":"\(phase)","podIPs":[{"ip":"\(ip)"}]}}
  """
}

@Suite struct MirrorTests {
  @Test(arguments: ["nodes", "pods", "namespaces", "networkpolicies", "services", "endpointslices"])
  func partOfAClusterIsNoState(_ kind: String) throws {
    let stage = Stage()
    stage.missing = kind
    var mirror = try stage.mirror()
    #expect(mirror.state() == nil)
    stage.missing = "v1beta1"
    stage.run(&mirror)
    #expect(mirror.state() != nil)
  }

  @Test func onlyPodsOfTheOverlayHaveAddresses() throws {
    let stage = Stage()
    stage.items["pods"] = [
      pod("new"), pod("far", node: "b"), pod("done", at: "10.0.0.2", phase: "Succeeded"),
      pod("host", at: "192.0.2.1", spec: #","hostNetwork":true"#), pod("early", namespace: "y"),
      pod("old", at: "10.0.0.1", metadata: #","deletionTimestamp":"2024""#),
      pod("heir", at: "10.0.0.1", node: "b"),
    ]
    let pods = try stage.mirror().state()?.pods.map { "\($0.fullName) \($0.addresses)" }
    #expect(pods == ["x/far []", "x/heir [10.0.0.1]", "x/new []", "x/old []"])
  }

  @Test func podWaitsWhilePoliciesAreNotWatched() throws {
    let stage = Stage()
    var mirror = try stage.mirror()
    stage.watches["networkpolicies"]?.piece.isLast = true
    _ = mirror.advance(at: stage.now)
    stage.add(pod: pod("new"), to: &mirror)
    #expect(mirror.state()?.pods.count == 0)
    stage.run(&mirror)
    #expect(mirror.state()?.pods.count == 1)
  }

  @Test func slicesAreJoinedByTheNamesOfPorts() throws {
    let stage = Stage()
    stage.items["services"] = [
      #"{"metadata":{"name":"headless","namespace":"x"},"spec":{"clusterIP":"None"}}"#,
      """
      {"metadata":{"name":"s","namespace":"x"},"spec":{"clusterIPs":["fd00::1","10.96.0.2"],
      "ports":[{"name":"web","port":80}]},"status":{"loadBalancer":{"ingress":[
      {"ip":"192.0.2.8"},{"ip":"192.0.2.9","ipMode":"Proxy"}]}}}
      """,
    ]
    stage.items["endpointslices"] = ["s1", "s2"].map {
      """
      {"metadata":{"name":"\($0)","namespace":"x","labels":{"kubernetes.io/service-name":"s"}},
      "ports":[{"name":"odd","port":70000},{"name":"web","port":8080}],"endpoints":[
      {"addresses":["10.0.0.1"]},{"addresses":["10.0.0.2"],"conditions":{"ready":false}},
      {"addresses":["10.0.0.3"],"nodeName":"a","conditions":{"ready":false,"terminating":true}}]}
      """
    }
    let services = try #require(stage.mirror().state()?.services)
    try #require(services.map { "\($0.clusterIP) \($0.externalIPs)" } == ["10.96.0.2 [192.0.2.8]"])
    let port = services[0].ports[0]
    let serving = [port.servers(in: nil), port.localServers].map { $0.map(\.address) }
    #expect("\(serving)" == "[[10.0.0.1:8080], [10.0.0.3:8080]]")
  }

  @Test func onlyChangesAreSentAndANewDaemonGetsAll() throws {
    let (stage, daemon) = (Stage(), Daemon())
    var (mirror, sender) = (try stage.mirror(), ClusterStateSender { stage.now })
    func runIfDue(after seconds: Int, start: Int = 1) -> [String] {
      stage.now += .seconds(seconds)
      daemon.requests = []
      sender.runIfDue(to: &mirror, daemon: [start], daemon)
      return daemon.requests
    }
    for name in ["a", "b", "c"] {
      stage.add(pod: pod(name), to: &mirror)
      #expect(runIfDue(after: 0) == (name == "a" ? ["all 1"] : []))
    }
    #expect(runIfDue(after: 1) == ["x/b x/c"])
    stage.add(pod: pod("a", metadata: #","annotations":{"a":"b"}"#), to: &mirror)
    #expect(runIfDue(after: 1) == [])
    #expect(runIfDue(after: 15) == ["sign"])
    // Simulate an update from another client.
    daemon.revision = nil
    stage.add(pod: pod("d"), to: &mirror)
    #expect(runIfDue(after: 1) == ["all 4"])
    daemon.failure = .notRunning(path: "")
    stage.add(pod: pod("e"), to: &mirror)
    #expect(runIfDue(after: 1) == [] && !sender.hasDelivered)
    daemon.failure = nil
    #expect(runIfDue(after: 1) == ["all 5"])
    #expect(runIfDue(after: 0, start: 2) == ["all 5"])
    stage.watches["services"]?.piece.isLast = true
    _ = mirror.advance(at: stage.now)
    #expect(runIfDue(after: 15, start: 2) == [], "no sign while something is not watched")
  }

  @Test func changesAddUpToTheState() throws {
    let (stage, daemon) = (Stage(), Daemon())
    var (mirror, sender) = (try stage.mirror(), ClusterStateSender { stage.now })
    var random = SeededGenerator(seed: testSeed())
    func draw(_ count: Int) -> Int { random.number(below: count) }
    for _ in 0..<600 {
      let (namespace, name) = (["x", "y"][draw(2)], "n\(draw(4))")
      let head = #""metadata":{"name":"\#(name)","namespace":"\#(namespace)","resourceVersion":"2""#
      let objects = [
        "pods": pod(
          name, at: "10.0.0.\(draw(3))", namespace: namespace,
          metadata: #","creationTimestamp":"\#(draw(2))""#),
        "namespaces": #"{"metadata":{"name":"\#(namespace)","resourceVersion":"2"}}"#,
        "services": #"{\#(head)},"spec":{"clusterIP":"10.96.0.1","ports":[{"port":80}]}}"#,
        "endpointslices": #"{\#(head),"labels":{"kubernetes.io/service-name":"n\#(draw(4))"}},"#
          + #""ports":[{"port":80}],"endpoints":[{"addresses":["10.0.0.\#(draw(9))"]}]}"#,
      ].sorted { $0.key < $1.key }[draw(4)]
      stage.emit(draw(4) == 0 ? "DELETED" : "MODIFIED", objects.key, objects.value, to: &mirror)
      guard draw(3) == 0 else { continue }
      stage.now += .seconds(1)
      for _ in 0..<2 {
        sender.runIfDue(to: &mirror, daemon: [1], daemon)
        stage.now += .milliseconds(20)
      }
      let state = try #require(mirror.state())
      try #require(daemon.pods.sorted { $0.key < $1.key }.map(\.value) == state.pods)
      try #require(daemon.services.sorted { $0.key < $1.key }.map(\.value) == state.services)
      let addresses = state.pods.flatMap(\.addresses)
      try #require(Set(addresses).count == addresses.count)
    }
    #expect(daemon.requests.count { $0.hasPrefix("all") } == 1 && daemon.requests.count > 100)
  }

  @Test func listOfPluginsComesOnlyAfterThePoliciesAndAnAddress() throws {
    let (stage, files) = (Stage(), FileManager.default)
    let directory = files.temporaryDirectory.path + "/weft-\(UUID())"
    try files.createDirectory(atPath: directory, withIntermediateDirectories: true)
    defer { try? files.removeItem(atPath: directory) }
    let list = directory + "/source"
    try SystemCalls.replace(list, with: Data(#"{"plugins":[{}]}"#.utf8), mode: 0o644)
    var installation = CNIInstaller(
      Settings([
        "WEFT_CNI_PROGRAM": #filePath, "WEFT_CNI_LIST": list, "WEFT_CNI_BIN_DIR": directory,
        "WEFT_CNI_CONF_DIR": directory,
      ]))
    try installation.installProgram()
    var sender = ClusterStateSender { stage.now }
    var mirror = try stage.mirror()
    let daemon = Daemon()
    for (isHeard, hasAddress) in [(false, true), (true, false), (true, true)] {
      daemon.failure = isHeard ? nil : .notRunning(path: "")
      stage.now += .seconds(1)
      sender.runIfDue(to: &mirror, daemon: [1], daemon)
      installation.runIfDue(to: sender, hasAddress: hasAddress, at: stage.now)
      #expect(files.fileExists(atPath: directory + "/10-weft.conflist") == (isHeard && hasAddress))
    }
  }

  @Test func onlyWeftsPodsOnThisNodeAreOwn() throws {
    func pod(_ name: String, in namespace: String = "kube-system", on node: String = "a") -> String
    {
      """
      {"metadata":{"name":"\(name)","namespace":"\(namespace)","uid":"\(name)-id",\
      "resourceVersion":"2","labels":{"app.kubernetes.io/name":"weft"}},\
      "spec":{"nodeName":"\(node)","hostNetwork":true}}
      """
    }
    let stage = Stage()
    stage.items["pods"] = [pod("old"), pod("far", on: "b"), pod("mimic", in: "x")]
    var mirror = try stage.mirror()
    stage.add(pod: pod("new"), to: &mirror)
    #expect(mirror.ownPods.values.sorted() == ["new-id", "old-id"])
    stage.emit("DELETED", "pods", pod("old"), to: &mirror)
    #expect(Array(mirror.ownPods.values) == ["new-id"])
  }

  @Test func clusterIPOfTheServerIsRefusedWithoutKubeProxy() {
    let settings = Settings([
      "WEFT_REPLACE_KUBE_PROXY": "true", "KUBERNETES_SERVICE_HOST": "10.96.0.1",
      "KUBERNETES_PORT_443_TCP_ADDR": "10.96.0.1",
    ])
    #expect(throws: KubeError.self) { try settings.replacesProxy() }
  }
}
