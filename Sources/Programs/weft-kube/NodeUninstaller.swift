// SPDX-License-Identifier: Apache-2.0

import APIClient
import FoundationEssentials
import IPAMAPI
import MeshAPI
import StatusAPI

/// Uninstalls Weft from a node where it is no longer running.
///
/// Only weftd knows all its kernel state, so a temporary one is started to adopt that state and
/// remove it on shutdown.
struct NodeUninstaller {
  private let settings: Settings
  private let client: APIClient

  init(_ settings: Settings) {
    self.settings = settings
    client = APIClient(socketPath: settings.socket)
  }

  /// Throws if weftd is running.
  func check() throws(KubeError) {
    guard (try? client.call(API.status)) == nil else {
      throw KubeError("weftd is still running on this node: delete the Weft DaemonSet first")
    }
  }

  /// Requires a configuration with `on_stop = "remove"`. Idempotent. Without `startsDaemon`, only
  /// files are removed, which suffices on a node where weftd could never start.
  func run(startsDaemon: Bool) throws(KubeError) {
    try CNIInstaller(settings).remove()
    if startsDaemon { try removeKernelState() }
    let socketFolder: String = URL(filePath: settings.socket).deletingLastPathComponent().path
    // Both directories are mount points, so only empty them.
    let own: [String] = [settings.storeDirectory, socketFolder].filter { $0.hasSuffix("/weft") }
    for directory in own + [Settings.keysDirectory] {
      for name in (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? [] {
        try SystemCalls.remove("\(directory)/\(name)")
      }
    }
  }

  private func removeKernelState() throws(KubeError) {
    let process = try SystemCalls.start(["weftd", "--config", settings.daemonFile])
    let hasStarted: Bool = wait(seconds: 60) { _ in true }
    if hasStarted { leave() }
    guard SystemCalls.end(process), hasStarted else {
      throw KubeError("weftd failed to remove its interfaces and rules: see its output above")
    }
  }

  /// Transfers the node's address ranges to a remaining peer, if any.
  private func leave() {
    _ = wait(seconds: 5) { $0.mesh?.peers ?? 1 > 1 }
    do { _ = try client.call(API.leave, true) } catch {
      Log.warning("cannot hand over this node's addresses: \(error)")
    }
  }

  private func wait(seconds: Int, until holds: (StatusReport) -> Bool) -> Bool {
    for _ in 0..<seconds * 10 {
      if let status = try? client.call(API.status), holds(status) { return true }
      SystemCalls.sleep(.milliseconds(100))
    }
    return false
  }
}
