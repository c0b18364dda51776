// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
import Posix

/// Installs the weft-cni binary and its conflist on the host.
struct CNIInstaller {
  private static let listName: String = "10-weft.conflist"
  /// A file beside the conflist that records `hasEverServed`, and holds the cluster's ID. Runtimes
  /// ignore its extension.
  private static let markerName: String = "10-weft.served"
  private static let period: Duration = .seconds(5)

  private let programSourcePath: String
  /// The path of the conflist to install.
  private let list: String
  private let programDirectory: String
  private let conflistDirectory: String
  /// The directory that weft-cni creates with the first attachment after a boot.
  private let attachmentDirectory: String
  /// The ID of the cluster, where the conflist is to be installed.
  private let cluster: String
  /// Whether the conflist is installed with all its plugins.
  private var isConflistInstalled: Bool = false
  /// When to look at the host's files again.
  private var next: ContinuousClock.Instant?

  init(_ settings: Settings, cluster: String = "") {
    self.cluster = cluster
    programSourcePath = settings["WEFT_CNI_PROGRAM"] ?? "/usr/bin/weft-cni"
    list = settings["WEFT_CNI_LIST"] ?? "/usr/share/weft/\(Self.listName)"
    programDirectory = settings["WEFT_CNI_BIN_DIR"] ?? "/host/cni/bin"
    conflistDirectory = settings["WEFT_CNI_CONF_DIR"] ?? "/host/cni/net.d"
    attachmentDirectory = "\(settings.socket).cni"
  }

  /// Installs the binary. The runtime does not call it until the conflist exists.
  func installProgram() throws(KubeError) {
    try write(SystemCalls.read(programSourcePath), to: "\(programDirectory)/weft-cni", mode: 0o755)
    for problem in problems { Log.warning(problem.message) }
  }

  private var conflistPath: String { "\(conflistDirectory)/\(Self.listName)" }
  private var markerPath: String { "\(conflistDirectory)/\(Self.markerName)" }
  private var servedCluster: String? { Files.text(markerPath, limit: 256) }

  /// Whether this or an earlier pod has installed the conflist.
  private var hasConflist: Bool { Files.exists(conflistPath) }

  /// Whether the container runtime gives new pods to Weft.
  var isSelected: Bool { hasConflist && preferredConflist == nil }

  /// Whether pods of this node have ever got their network from Weft. Version 0.7.0 left no marker.
  var hasEverServed: Bool { Files.exists(markerPath) || Files.exists(attachmentDirectory) }

  /// Why Weft's pod is not ready: another plugin is in the way, and no pod depends on Weft yet.
  var obstacle: Problem? { hasEverServed ? nil : shadowing }

  /// Another plugin's file that runtimes use instead of Weft's. Multus passes pods to the next one,
  /// unless its file names a network.
  private var preferredConflist: String? {
    for name in conflists.prefix(while: { $0 < Self.listName }) {
      let path: String = "\(conflistDirectory)/\(name)"
      guard let bytes = try? SystemCalls.read(path) else {
        // Runtimes skip a file that they cannot read, but this container sees no link's target.
        if Files.linkTarget(of: path) != nil { return name }
        continue
      }
      let strings: [Substring] = String(decoding: bytes, as: UTF8.self).split(separator: "\"")
      if strings.contains(where: { $0 == "weft-cni" || $0.hasSuffix(Self.listName) }) { return nil }
      guard strings.contains(where: { $0.hasPrefix("multus") }) else { return name }
      if strings.contains("delegates") || strings.contains("clusterNetwork") {
        return strings.contains("weft") ? nil : name
      }
    }
    return nil
  }

  /// The host's CNI configurations, in the order in which runtimes prefer them.
  private var conflists: [String] {
    Files.entries(of: conflistDirectory).sorted().filter { name in
      [".conf", ".conflist", ".json"].contains { name.hasSuffix($0) }
    }
  }

  /// Installs the conflist once weftd has the policies, so that no pod starts unprotected. The
  /// first conflist may displace a working plugin, and so also waits for the node's address.
  mutating func runIfDue(
    to sender: ClusterStateSender, hasAddress: Bool, at now: ContinuousClock.Instant
  ) {
    guard sender.hasDelivered, now >= next ?? now, hasAddress || hasConflist else { return }
    do {
      try installConflist()
      next = now + Self.period
    } catch {
      Log.warning("\(error); a new node gets no pods until then")
      next = now + .seconds(30)
    }
  }

  /// Installs or completes the conflist, and records when runtimes have begun to use it.
  mutating func installConflist() throws(KubeError) {
    if !isConflistInstalled {
      let own: CNIList = try ownList()
      let installed: CNIList? = read(conflistPath)
      // Plugins that another cluster has chained would fail without that cluster.
      let kept: CNIList? = (servedCluster ?? cluster) == cluster ? installed : nil
      let wanted: CNIList = own.replacing(kept, hasPortmap: missing(["portmap"]).isEmpty)
      if wanted != installed { try install(wanted) }
      isConflistInstalled = own.programs.allSatisfy(wanted.programs.contains)
    }
    if servedCluster != cluster, hasEverServed || isSelected {
      try SystemCalls.replace(markerPath, with: Data(cluster.utf8), mode: 0o644)
    }
  }

  /// Installs the conflist in place of Weave Net's. Idempotent.
  func replaceWeaveConflist() throws(KubeError) {
    let paths: [String] = weaveConflists.map { "\(conflistDirectory)/\($0)" }
    guard !paths.isEmpty || !hasConflist else { return }
    let hasPortmap: Bool = missing(["portmap"]).isEmpty
    try install(ownList().replacingWeave(paths.first.flatMap(read), hasPortmap: hasPortmap))
    for path in paths { try SystemCalls.remove(path) }
  }

  var weaveConflists: [String] { conflists.filter { $0.contains("weave") } }

  /// The first file that would be used before Weft's even without those of Weave Net.
  var conflistBesideWeave: String? {
    conflists.first { $0 < Self.listName && !weaveConflists.contains($0) }
  }

  private func ownList() throws(KubeError) -> CNIList {
    guard let own = CNIList(try SystemCalls.read(list)) else {
      throw KubeError("\(list) is not a CNI configuration with \"plugins\": correct WEFT_CNI_LIST")
    }
    return own
  }

  private func install(_ conflist: CNIList) throws(KubeError) {
    guard let text = try? JSONCoding.pretty(conflist.document) else { return }
    try write(Data("\(text)\n".utf8), to: conflistPath, mode: 0o644)
  }

  /// Removes the conflist and then the binary.
  func remove() throws(KubeError) {
    for path in [conflistPath, markerPath, "\(programDirectory)/weft-cni"] {
      try SystemCalls.remove(path)
    }
  }

  /// Another plugin's configuration that takes precedence, and missing chained plugins.
  var problems: [Problem] {
    let installed: [String]? = read(conflistPath)?.programs
    let wanted: Set<String> = Set((read(list)?.programs ?? []) + (installed ?? []))
    let messages: [String] = missing(wanted.sorted()).map { name in
      let isLeftOut: Bool = name == "portmap" && installed?.contains(name) != true
      return "the CNI plugin \(name) is not in the node's plugin directory (cni.binDir), so "
        + (isLeftOut ? "hostPort has no effect" : "pods may fail to start")
        + (name == "portmap" ? ": install the CNI reference plugins there" : ": install it there")
        + (isLeftOut ? ", and recreate the pods that have a hostPort" : "")
    }
    return [shadowing].compactMap(\.self) + messages.coded(.cniPluginMissing)
  }

  private var shadowing: Problem? {
    preferredConflist.map { name in
      Problem(
        .cniListShadowed,
        "the container runtime uses \(name) instead of \(Self.listName), so new pods bypass Weft "
          + "and its policies: uninstall that plugin, delete the file from the node's CNI "
          + "configuration directory (cni.confDir), and recreate the pods that it has started")
    }
  }

  /// Returns those programs that the host lacks; none if its directory is not mounted.
  private func missing(_ programs: [String]) -> [String] {
    // By name, because the target of a symbolic link is not visible in the container.
    let present: [String] = Files.entries(of: programDirectory)
    return present.contains("weft-cni") ? programs.filter { !present.contains($0) } : []
  }

  private func read(_ path: String) -> CNIList? {
    (try? SystemCalls.read(path)).flatMap { CNIList($0) }
  }

  private func write(_ contents: Data, to target: String, mode: UInt32) throws(KubeError) {
    try SystemCalls.replace(target, with: contents, mode: mode)
    Log.info("installed \(target)")
  }
}
