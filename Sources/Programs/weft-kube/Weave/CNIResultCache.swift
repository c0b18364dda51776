// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
import HostAPI
import Posix

/// The files in which a runtime's libcni records each attachment, with the name of its pod.
///
/// The API server cannot replace them, because it learns a new pod's address late.
struct CNIResultCache {
  private let directory: String

  init(_ settings: Settings) { directory = settings["WEFT_CNI_CACHE_DIR"] ?? "/host/cni/cache" }

  /// Turns the containers on Weave Net's bridge into pods. Throws if one cannot be identified,
  /// since no policy would apply to it.
  func identify(_ state: WeaveMigrationState) throws(KubeError) -> WeaveMigrationState {
    let pods: [String: String] = podsByHostInterface
    var result: WeaveMigrationState = state
    result.isNode = true
    for (index, pair) in state.containers.map(\.pair).enumerated() {
      guard let pod: String = pods[pair.hostInterface] else {
        throw KubeError(
          "no pod in the node's /var/lib/cni has the interface \(pair.hostInterface) of Weave "
            + "Net's bridge: delete the container with \(pair.addresses)")
      }
      result.containers[index].pair.pod = pod
      // weft-cni finds the pod by the path that runtimes use.
      if pair.netns.hasPrefix("/run/netns/") {
        result.containers[index].pair.netns = "/var\(pair.netns)"
      }
    }
    return result
  }

  /// Weave Net names a host interface after the first 7 characters of the sandbox's ID.
  private var podsByHostInterface: [String: String] {
    var pods: [String: String] = [:]
    for folder in ["\(directory)/results", "\(directory)/cache/results"] {
      for name in Files.entries(of: folder) {
        guard let bytes = try? SystemCalls.read("\(folder)/\(name)"),
          let entry = try? JSONCoding.decode(JSONValue.self, from: bytes),
          let sandbox: String = entry["containerId"].string
        else { continue }
        let pairs: [[String]] = entry["cniArgs"].elements.map { $0.elements.compactMap(\.string) }
        guard let namespace = pairs.first(where: { $0.first == "K8S_POD_NAMESPACE" })?.last,
          let pod = pairs.first(where: { $0.first == "K8S_POD_NAME" })?.last
        else { continue }
        pods["vethwepl\(sandbox.prefix(7))"] = "\(namespace)/\(pod)"
      }
    }
    return pods
  }
}
