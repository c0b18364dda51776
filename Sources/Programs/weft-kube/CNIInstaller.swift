// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Posix

/// Installs the weft-cni binary and its conflist on the host.
struct CNIInstaller {
  private static let listName: String = "10-weft.conflist"

  private let programSourcePath: String
  /// The path of the conflist to install.
  private let list: String
  private let programDirectory: String
  private let conflistDirectory: String
  private var isConflistInstalled: Bool = false
  /// When to retry after failing to write the conflist.
  private var next: ContinuousClock.Instant?

  init(_ settings: Settings) {
    programSourcePath = settings["WEFT_CNI_PROGRAM"] ?? "/usr/bin/weft-cni"
    list = settings["WEFT_CNI_LIST"] ?? "/usr/share/weft/\(Self.listName)"
    programDirectory = settings["WEFT_CNI_BIN_DIR"] ?? "/host/cni/bin"
    conflistDirectory = settings["WEFT_CNI_CONF_DIR"] ?? "/host/cni/net.d"
  }

  /// Installs the binary. The runtime does not call it until the conflist exists.
  func installProgram() throws(KubeError) {
    try copy(programSourcePath, to: "\(programDirectory)/weft-cni", mode: 0o755)
    for problem in problems { Log.warning(problem) }
  }

  /// Whether this or an earlier pod has installed the conflist.
  private var hasConflist: Bool { Files.exists("\(conflistDirectory)/\(Self.listName)") }

  /// Whether the container runtime gives new pods to Weft. Multus passes them to the next conflist.
  var isSelected: Bool {
    guard hasConflist else { return false }
    for name in conflists.prefix(while: { $0 != Self.listName }) {
      // Runtimes skip a file that they cannot read.
      guard let bytes = try? SystemCalls.read("\(conflistDirectory)/\(name)") else { continue }
      let strings: [Substring] = String(decoding: bytes, as: UTF8.self).split(separator: "\"")
      if strings.contains(where: { $0 == "weft-cni" || $0.hasSuffix(Self.listName) }) {
        return true
      }
      if !strings.contains(where: { $0.hasPrefix("multus") }) { return false }
    }
    return true
  }

  /// The host's CNI configurations, in the order in which runtimes prefer them.
  var conflists: [String] {
    Files.entries(of: conflistDirectory).sorted().filter { name in
      [".conf", ".conflist", ".json"].contains { name.hasSuffix($0) }
    }
  }

  /// Installs the conflist once weftd has the policies, so that no pod starts unprotected. The
  /// first conflist may displace a working plugin, and so also waits for the node's address.
  mutating func runIfDue(
    to sender: ClusterStateSender, hasAddress: Bool, at now: ContinuousClock.Instant
  ) {
    guard !isConflistInstalled, sender.hasDelivered, hasAddress || hasConflist, now >= next ?? now
    else { return }
    do {
      try copy(list, to: "\(conflistDirectory)/\(Self.listName)", mode: 0o644)
      isConflistInstalled = true
    } catch {
      Log.warning("\(error); a new node gets no pods until then")
      next = now + .seconds(30)
    }
  }

  /// Removes the conflist and then the binary.
  func remove() throws(KubeError) {
    for path in ["\(conflistDirectory)/\(Self.listName)", "\(programDirectory)/weft-cni"] {
      try SystemCalls.remove(path)
    }
  }

  /// Warnings about missing chained plugins and CNI configurations that take precedence.
  var problems: [String] {
    struct ConfigList: Decodable {
      struct Plugin: Decodable { let type: String }
      let plugins: [Plugin]
    }
    let plugins =
      (try? JSONDecoder().decode(ConfigList.self, from: SystemCalls.read(list)))?.plugins ?? []
    let missing = plugins.map(\.type).filter { !Files.exists("\(programDirectory)/\($0)") }
    let earlier: [String] = conflists.filter { $0 < Self.listName }
    return missing.map { "the host has no plugin \($0): install the CNI reference plugins" }
      + earlier.map {
        "container runtimes will use \($0) instead of \(Self.listName): remove it from the host"
      }
  }

  private func copy(_ source: String, to target: String, mode: UInt32) throws(KubeError) {
    try SystemCalls.replace(target, with: SystemCalls.read(source), mode: mode)
    Log.info("installed \(target)")
  }
}
