// SPDX-License-Identifier: Apache-2.0

import APIClient
import Foundation
import Testing

@testable import weft_kube

/// Tests that Weft leaves the nodes of other network plugins alone.
@Suite final class OtherPluginTests {
  private static let contents = [
    "10-weft.conflist": #"{"plugins":[{"type":"weft-cni"}]}"#,
    "10-weave.conflist": #"{"plugins":[{"type":"weave-net"}]}"#,
    "10-flannel.conflist": #"{"plugins":[{"type":"flannel"}]}"#,
    "87-podman.conflist": #"{"plugins":[{"type":"bridge"}]}"#,
    "00-multus.conf": #"{"type":"multus-shim"}"#,
    "02-istio.conflist": #"{"plugins":[{"type":"weft-cni"},{"type":"istio-cni"}]}"#,
    "05-cilium.conflist.bak": #"{"plugins":[{"type":"cilium-cni"}]}"#,
  ]

  private let directory = FileManager.default.temporaryDirectory.path + "/weft-\(UUID())"
  private let cluster = NodePeerMapping(identity: "it")

  deinit { try? FileManager.default.removeItem(atPath: directory) }

  private func installation(with files: [String]) throws -> CNIInstaller {
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    for name in files {
      try Self.contents[name]?.write(
        toFile: "\(directory)/\(name)", atomically: false, encoding: .utf8)
    }
    return CNIInstaller(Settings(["WEFT_CNI_CONF_DIR": directory]))
  }

  /// `condition` is a status and a reason.
  private func nodes(_ condition: String) throws -> [String: ClusterNode] {
    let words = condition.split(separator: " ")
    let entry =
      words.isEmpty
      ? "" : #"{"type":"NetworkUnavailable","status":"\#(words[0])","reason":"\#(words[1])"}"#
    let text = #"{"metadata":{"name":"a"},"status":{"conditions":[\#(entry)]}}"#
    return ["a": try JSONDecoder().decode(ClusterNode.self, from: Data(text.utf8))]
  }

  @Test(arguments: [
    ([], false), (["10-weave.conflist"], false), (["10-weft.conflist"], true),
    (["10-weft.conflist", "10-flannel.conflist"], false),
    (["10-weft.conflist", "87-podman.conflist", "05-cilium.conflist.bak"], true),
    (["10-weft.conflist", "00-multus.conf"], true),
    (["10-weft.conflist", "00-multus.conf", "10-flannel.conflist"], false),
    (["10-weft.conflist", "02-istio.conflist"], true),
  ])
  func weftIsSelectedIfTheRuntimeReachesItsConflist(files: [String], expected: Bool) throws {
    #expect(try installation(with: files).isSelected == expected)
  }

  @Test(arguments: ["", "False WeaveIsUp", "True NoRouteCreated"], [false, true])
  func aNodeThatWeftNeverServedKeepsItsCondition(said: String, isUp: Bool) throws {
    var condition = NodeNetworkCondition(of: cluster, seenFrom: "a")
    let start = ContinuousClock.now
    for second in [0, 60] {
      let now = start + .seconds(second)
      #expect(condition.own(among: try nodes(said), isUp: isUp, isSelected: false, at: now) == nil)
    }
    #expect(!condition.hasServed)
  }

  @Test(arguments: ["False WeftIsUp", "", "False WeaveIsUp"])
  func aNodeThatWeftHasServedIsMarkedAndStaysSo(said: String) throws {
    var condition = NodeNetworkCondition(of: cluster, seenFrom: "a")
    let start = ContinuousClock.now
    let changes = try [(said, 0), (said, 60), ("True WeftIsDown", 61)].map { said, second in
      condition.own(
        among: try nodes(said), isUp: false, isSelected: second == 0, at: start + .seconds(second))
    }
    #expect(changes == [nil, .set(.down), nil])
    #expect(condition.hasServed)
  }

  /// Version 0.7.0 set this wherever weftd ran.
  @Test func weftIsUpBehindAnotherPluginIsWithdrawn() throws {
    var condition = NodeNetworkCondition(of: cluster, seenFrom: "a")
    let marked = try nodes("False WeftIsUp")
    #expect(condition.own(among: marked, isUp: true, isSelected: false, at: .now) == .withdraw)
    #expect(!condition.hasServed)
  }

  @Test(arguments: ["True WeftIsDown", "True WeftIsStopped"], [false, true])
  func anEarlierMarkStaysOnlyOnANodeOfWeft(said: String, isWefts: Bool) throws {
    final class Success: HTTPTransfer {
      func next(waiting: Bool) -> ResponseChunk { .init(status: 200, bytes: [], isLast: true) }
    }
    var patches: [String] = []
    let server = KubernetesClient { request in
      patches.append(request.patch ?? "")
      return Success()
    }
    var reconciler = NodeReconciler(
      try .init(Settings(["WEFT_NODE_NAME": "a"])), cluster, server,
      APIClient(socketPath: "\(directory)/absent.sock"),
      try installation(with: [isWefts ? "10-weft.conflist" : "10-weave.conflist"]))
    reconciler.runIfDue(to: try nodes(said), at: .now)
    #expect(patches.map { $0.contains(#""$patch":"delete""#) } == (isWefts ? [] : [true]))
    #expect(reconciler.hasServed == isWefts)
  }

  @Test(
    arguments: [
      ([], true, "the bridge weave"), (["10-weave.conflist"], false, "10-weave.conflist"),
      (["10-flannel.conflist"], false, nil),
      (["10-weave.conflist", "10-weft.conflist"], true, "10-weave.conflist"),
      (["10-weft.conflist"], true, nil),
    ] as [([String], Bool, String?)])
  func weaveNetIsNamedUnlessWeftIsInstalled(files: [String], hasBridge: Bool, sign: String?) throws
  {
    let obstacle = WeaveNetCheck.obstacle(try installation(with: files), hasBridge: hasBridge)
    #expect(obstacle.map { "\($0)".contains(sign ?? "") } == sign.map { _ in true })
  }
}
