// SPDX-License-Identifier: Apache-2.0

/// Keeps Weft off a node that runs Weave Net.
///
/// Both need port 6783 and, by default, the same range. A weftd that kept trying would take the
/// port during a restart of Weave Net's router, which then could not return.
enum WeaveNetCheck {
  /// The bridge of Weave Net's pods, which outlasts its router.
  static let bridge: String = "weave"

  /// Returns what is in Weft's way, with the remedy; nil if nothing is, or if new pods get
  /// their network from Weft already.
  static func obstacle(_ installation: CNIInstaller, hasBridge: Bool) -> KubeError? {
    // After a reboot, only the conflist shows that Weave Net is about to start.
    let files: [String] = installation.weaveConflists
    guard hasBridge || !files.isEmpty, !installation.isSelected else { return nil }
    // A mere file must not stop a rollout on a node whose pods depend on Weft.
    guard hasBridge || !installation.hasEverServed else { return nil }
    let signs: [String] =
      (hasBridge ? ["the bridge \(bridge)"] : []) + files.map { "the CNI configuration \($0)" }
    return KubeError(
      "this node has Weave Net (\(signs.joined(separator: ", "))), which needs the same port and "
        + "range, so Weft waits. To move the cluster to Weft, install the chart with "
        + "--set fromWeave=true. To stay with Weave Net, delete the DaemonSet weft")
  }
}
