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
  private let isUnified: Bool
  /// The cgroup above this pod's; nil until found.
  private var parent: String?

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
    isUnified = Files.exists("\(root)/cgroup.controllers")
  }

  /// Raises the weights that are too low. Call it regularly: the kubelet and systemd reset them.
  ///
  /// `pods` are the UIDs of Weft's pods on this node. A new one needs its weight to start at all.
  mutating func enforce(alsoFor pods: [String] = []) -> Problem? {
    do throws(KubeError) {
      let parent: String = if let parent { parent } else { try findParent() }
      self.parent = parent
      let names: [String] = Files.entries(of: parent)
      for name in names {
        if Self.isCgroup(name, of: podID) {
          try raise("\(parent)/\(name)")
        } else if pods.contains(where: { Self.isCgroup(name, of: $0) }) {
          // That pod may have ended meanwhile.
          try? raise("\(parent)/\(name)")
        }
      }
      // The QoS class has only the weight of its pods' requests, which may be none.
      if parent.hasSuffix("burstable") || parent.hasSuffix("burstable.slice") { try raise(parent) }
      return nil
    } catch {
      return Problem(
        .cpuShareNotSet,
        "a busy node can starve weftd, because its CPU weight is not set (\(error)): request CPU "
          + "in the chart's resources.weftd, and set cpuShare=0")
    }
  }

  private var weightFile: String { isUnified ? "cpu.weight" : "cpu.shares" }

  /// The share, converted as the kubelet converts a request.
  private var weight: Int {
    let shares: Int = max(millicores * 1024 / 1000, 2)
    return isUnified ? 1 + (shares - 2) * 9999 / 262_142 : shares
  }

  private func raise(_ cgroup: String) throws(KubeError) {
    let text: String = Files.text("\(cgroup)/\(weightFile)", limit: 32) ?? ""
    guard Int(text.prefix(while: \.isNumber)) ?? 0 < weight else { return }
    try SystemCalls.overwrite("\(cgroup)/\(weightFile)", with: "\(weight)")
  }

  private static func isCgroup(_ name: String, of podID: String) -> Bool {
    guard name.hasSuffix(".slice") else { return name == "pod\(podID)" }
    // The systemd driver writes underscores for the dashes of a UID.
    return name.hasSuffix("pod\(String(podID.map { $0 == "-" ? "_" : $0 })).slice")
  }

  private func findParent() throws(KubeError) -> String {
    var level: [String] = [isUnified ? root : "\(root)/cpu"]
    for _ in 0..<Self.depthMax {
      var below: [String] = []
      for cgroup in level {
        let names: [String] = Files.entries(of: cgroup)
        if names.contains(where: { Self.isCgroup($0, of: podID) }) { return cgroup }
        below += names.map { "\(cgroup)/\($0)" }.filter { Files.exists("\($0)/\(weightFile)") }
      }
      level = below
    }
    throw KubeError("\(root) has no cgroup of this pod")
  }
}
