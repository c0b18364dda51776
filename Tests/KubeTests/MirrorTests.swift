// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Inet
import Policy
import Reports
import Testing

@testable import weft_kube

/// An API server that lists prepared objects, and whose watches stay open.
private final class Stage {
  final class Answer: Transfer {
    var piece: AnswerPiece

    init(_ status: Int, _ text: String, isLast: Bool = true) {
      piece = AnswerPiece(status: status, bytes: Array(text.utf8), isLast: isLast)
    }

    func next(waiting: Bool) -> AnswerPiece {
      defer { piece.bytes = [] }
      return piece
    }
  }

  var items: [String: [String]] = ["namespaces": [#"{"metadata":{"name":"x"}}"#]]
  /// A part of the paths that are refused.
  var missing: String = "k8s.io/v1/endpointslices"
  var watches: [String: Answer] = [:]
  var now: ContinuousClock.Instant = .now

  func mirror() throws -> ClusterMirror {
    var mirror = try ClusterMirror(
      APIServer { self.answer($0.path) }, Settings(["WEFT_NODE_NAME": "a"]))
    run(&mirror)
    return mirror
  }

  func run(_ mirror: inout ClusterMirror) {
    for _ in 0..<8 {
      now += Backoff.pauseMax
      _ = mirror.advance(at: now)
    }
  }

  func add(pod: String, to mirror: inout ClusterMirror) {
    watches["pods"]?.piece.bytes = Array(#"{"type":"ADDED","object":\#(pod)}\#n"#.utf8)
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
  @Test(arguments: ["pods", "namespaces", "networkpolicies", "services", "endpointslices"])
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
    #expect(pods == ["x/heir [10.0.0.1]", "x/new []", "x/old []"])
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
    let serving = [false, true].map { services[0].ports[0].serving(onlyLocal: $0).map(\.address) }
    #expect("\(serving)" == "[[10.0.0.1:8080], [10.0.0.3:8080]]")
  }

  @Test func changesGoTogetherAndANewDaemonGetsAll() throws {
    let stage = Stage()
    var (mirror, courier) = (try stage.mirror(), Courier { stage.now })
    var sent: [Int] = []
    func attend(after seconds: Int, daemon: Int = 1, fails: Bool = false) {
      stage.now += .seconds(seconds)
      courier.attend(to: mirror, daemon: [daemon]) {
        if fails { throw KubeError("away") }
        sent.append($0.pods.count)
      }
    }
    for name in ["a", "b", "c"] {
      stage.add(pod: pod(name), to: &mirror)
      attend(after: 0)
    }
    attend(after: 1, fails: true)
    attend(after: 1)
    stage.add(pod: pod("far", node: "b"), to: &mirror)
    attend(after: 1)
    #expect(sent == [1, 3])
    attend(after: 0, daemon: 2)
    #expect(sent == [1, 3, 3])
  }

  @Test func listOfPluginsComesOnlyAfterThePolicies() throws {
    let (stage, files) = (Stage(), FileManager.default)
    let folder = files.temporaryDirectory.path + "/weft-\(UUID())"
    try files.createDirectory(atPath: folder, withIntermediateDirectories: true)
    defer { try? files.removeItem(atPath: folder) }
    var installation = Installation(
      Settings([
        "WEFT_CNI_PROGRAM": #filePath, "WEFT_CNI_LIST": #filePath, "WEFT_CNI_BIN_DIR": folder,
        "WEFT_CNI_CONF_DIR": folder,
      ]))
    try installation.installProgram()
    var courier = Courier { stage.now }
    for isHeard in [false, true] {
      courier.attend(to: try stage.mirror(), daemon: [1]) { _ in
        if !isHeard { throw KubeError("away") }
      }
      installation.attend(to: courier, at: stage.now)
      #expect(files.fileExists(atPath: folder + "/10-weft.conflist") == isHeard)
    }
  }

  @Test func clusterIPOfTheServerIsRefusedWithoutKubeProxy() {
    let settings = Settings([
      "WEFT_REPLACE_KUBE_PROXY": "true", "KUBERNETES_SERVICE_HOST": "10.96.0.1",
      "KUBERNETES_PORT_443_TCP_ADDR": "10.96.0.1",
    ])
    #expect(throws: KubeError.self) { try settings.replacesProxy() }
  }
}
