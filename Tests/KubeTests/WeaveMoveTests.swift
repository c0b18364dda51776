// SPDX-License-Identifier: Apache-2.0

import Foundation
import HostAPI
import Inet
import TestSupport
import Testing

@testable import weft_kube

@Suite struct WeaveMoveTests {
  private let flags = ["/weaver", "--name=02:00:00:00:00:0a", "--ipalloc-range", "10.40.0.0/16"]

  private func reason(of node: String, _ states: [String: WeaveNodeState?]) -> String? {
    let nodes = states.mapValues { ClusterNode(name: "", weave: $0) }
    return WeaveNodeState.obstacle(to: node, among: nodes)?.reason
  }

  @Test func oneNodeMovesAtATimeAndAFailureStopsAll() {
    let ready = WeaveNodeState(pods: [:])
    #expect(reason(of: "b", ["a": nil, "b": ready, "c": ready]) == nil)
    #expect(reason(of: "c", ["b": ready, "c": ready]) == "MoveQueued")
    let leaving = WeaveNodeState(isLeaving: true, pods: [:])
    #expect(reason(of: "b", ["b": ready, "c": leaving]) == "MoveQueued")
    #expect(reason(of: "b", ["b": ready, "c": WeaveNodeState()]) == "MoveWaiting")
    let failed = WeaveNodeState(pods: [:], failure: "no")
    #expect(reason(of: "b", ["b": ready, "c": failed]) == "MoveStopped")
  }

  @Test func podsAreReadBackWithoutDamagedEntries() {
    let pods: [String: MACAddress] = ["10.40.0.2": read("02:00:00:00:00:02")]
    let state = WeaveNodeState(
      labels: ["weft.weave": "running"],
      annotations: ["weft.weave-pods": WeaveNodeState.text(of: pods) + ",x,y=z"])
    #expect(state == WeaveNodeState(pods: pods))
  }

  @Test func routersSettingsAreTakenOver() throws {
    let router = WeaveRouter(
      arguments: flags + ["--trusted-subnets=10.0.0.0/8"], environment: ["WEAVE_PASSWORD=a=b\n"])
    #expect(router.password == "a=b\n")
    let taken = try router.inheritance(mtu: 1376, Settings([:]))
    #expect("\(taken.range) \(taken.trustedSubnets)" == #"10.40.0.0/16 ["10.0.0.0/8"]"#)
    #expect(WeaveRouter(arguments: flags, environment: ["WEAVE_PASSWORD="]).password == nil)
  }

  @Test(arguments: [
    (["WEFT_RANGE": "10.32.0.0/12"], "WEAVE_MTU=1376", "WEFT_RANGE is"),
    ([:], "KUBE_PEERS=192.0.2.9", "name them in WEFT_PEERS"),
    (["WEFT_ENCRYPTION": "false"], "WEAVE_PASSWORD=hidden", "the Secret weft"),
  ])
  func contradictionIsRefused(_ own: [String: String], _ variable: String, _ advice: String) {
    let router = WeaveRouter(arguments: flags, environment: [variable])
    let error = #expect(throws: KubeError.self) { try router.inheritance(mtu: nil, Settings(own)) }
    #expect(error?.description.contains(advice) == true)
    #expect(error?.description.contains("hidden") == false)
  }

  @Test func storedFormatNeverChanges() throws {
    let json = """
      {"router":"02:00:00:00:00:0a","range":"10.40.0.0/16","mtu":1376,"trustedSubnets":[],
       "stage":"committed"}
      """
    #expect(try KubernetesClient.decode(WeaveInheritance.self, Data(json.utf8)).stage == .committed)
  }

  @Test func conflistKeepsTheNetworksNameAndChainedPlugins() throws {
    let own = try #require(
      CNIList(Data(#"{"name":"weft","plugins":[{"type":"weft-cni"},{"type":"portmap"}]}"#.utf8)))
    let plugins = #"[{"type":"weave-net"},{"type":"portmap"},{"type":"istio-cni"}]"#
    let weave = CNIList(Data(#"{"cniVersion":"0.3.0","plugins":\#(plugins)}"#.utf8))
    let later = own.replacing(own.replacingWeave(weave, hasPortmap: true), hasPortmap: true)
    #expect(later.programs == ["weft-cni", "portmap", "istio-cni"])
    #expect(later.document["name"].string == "weave")
    #expect(later.document["cniVersion"].string == "0.3.0")
  }

  @Test func containerWithoutAPodStopsTheMove() throws {
    let folder = FileManager.default.temporaryDirectory.path + "/weft-\(UUID())"
    try FileManager.default.createDirectory(
      atPath: "\(folder)/results", withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(atPath: folder) }
    let cache = CNIResultCache(Settings(["WEFT_CNI_CACHE_DIR": folder]))
    let pair = AttachmentReport(
      hostInterface: "vethwepl0123456", interface: "eth0", netns: "/run/netns/cni-1",
      mac: read("02:00:00:00:00:02"), addresses: [], state: .attached)
    var state = WeaveMigrationState()
    state.containers = [.init(pair, mtu: 1376, hasHairpin: true)]
    #expect(throws: KubeError.self) { try cache.identify(state) }
    try """
    {"containerId":"0123456789","cniArgs":[["K8S_POD_NAME","db"],["K8S_POD_NAMESPACE","shop"]]}
    """.write(toFile: "\(folder)/results/one", atomically: false, encoding: .utf8)
    let pod = try cache.identify(state).containers[0].pair
    #expect(pod.pod == "shop/db" && pod.netns == "/var/run/netns/cni-1")
  }
}
