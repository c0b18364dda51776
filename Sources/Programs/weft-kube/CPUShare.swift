// SPDX-License-Identifier: Apache-2.0

import APICore
import Posix

/// Gives Weft's pod the CPU weight of a request, without the request.
///
/// During a rollout two pods run on a node. If they requested resources, the scheduler would evict
/// applications from a full node. But the kubelet gives a pod without requests the least weight, so
/// that a busy node would starve weftd.
struct CPUShare {
  /// How deep the pod's cgroup can be. It is at 4 with systemd and a `cgroupRoot`, as in kind.
  private static let depthMax: Int = 6

  private let millicores: Int
  private let podID: String
  /// The mount point of the node's cgroups.
  private let root: String
  /// The weight file of the pod's cgroup, and that of its QoS class; empty until found.
  private var files: [String] = []

  /// Nil unless `WEFT_CPU_SHARE` asks for a share.
  init?(_ settings: Settings) throws(KubeError) {
    guard let millicores = try settings.number("WEFT_CPU_SHARE", in: 0...256_000), millicores > 0
    else { return nil }
    guard let podID = settings["WEFT_POD_UID"] else {
      throw KubeError("WEFT_CPU_SHARE needs WEFT_POD_UID: set that from the pod's metadata.uid")
    }
    self.millicores = millicores
    self.podID = podID
    root = settings["WEFT_CGROUP_DIR"] ?? "/host/cgroup"
  }

  /// Raises the weights that are too low. Call it regularly: the kubelet and systemd reset them.
  mutating func enforce() -> Problem? {
    do throws(KubeError) {
      if files.isEmpty { files = try findFiles() }
      for file in files {
        let wanted: Int = file.hasSuffix(".shares") ? shares : weight
        let text: String = Files.text(file, limit: 32) ?? ""
        guard Int(text.prefix(while: \.isNumber)) ?? 0 < wanted else { continue }
        try SystemCalls.overwrite(file, with: "\(wanted)")
      }
      return nil
    } catch {
      return Problem(
        .cpuShareNotSet,
        "a busy node can starve weftd, because its CPU weight is not set (\(error)): request CPU "
          + "in the chart's resources.weftd, and set cpuShare=0")
    }
  }

  /// The values for cgroup v1 and v2, converted as the kubelet converts a request.
  private var shares: Int { max(millicores * 1024 / 1000, 2) }
  private var weight: Int { 1 + (shares - 2) * 9999 / 262_142 }

  private func findFiles() throws(KubeError) -> [String] {
    let isUnified: Bool = Files.exists("\(root)/cgroup.controllers")
    let file: String = isUnified ? "cpu.weight" : "cpu.shares"
    // The systemd driver writes underscores for the dashes of a UID.
    let endings: [String] = [
      "pod\(podID)", "pod\(String(podID.map { $0 == "-" ? "_" : $0 })).slice",
    ]
    var level: [String] = [isUnified ? root : "\(root)/cpu"]
    for _ in 0..<Self.depthMax {
      var below: [String] = []
      for parent in level {
        let names: [String] = Files.entries(of: parent)
        if let own = names.first(where: { name in endings.contains { name.hasSuffix($0) } }) {
          // The class has only the weight of its pods' requests, which may be none.
          let isClass: Bool = parent.hasSuffix("burstable") || parent.hasSuffix("burstable.slice")
          return ["\(parent)/\(own)/\(file)"] + (isClass ? ["\(parent)/\(file)"] : [])
        }
        below += names.map { "\(parent)/\($0)" }.filter { Files.exists("\($0)/\(file)") }
      }
      level = below
    }
    throw KubeError("\(root) has no cgroup of this pod")
  }
}
