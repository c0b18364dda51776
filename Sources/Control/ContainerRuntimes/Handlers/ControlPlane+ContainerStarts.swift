// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import HostComponents
internal import HostNetwork
internal import Logging
internal import Mesh
internal import PolicyComponents

// Docker before 28 creates a container's namespace after its last call to the network driver. It
// then opens the container's resolv.conf, and only afterwards starts the process. Suspending that
// open gives weftd the time to redirect the container's DNS queries.
extension ControlPlane {
  /// Bounds the effect of a start that hangs.
  private static let startGateTimeout: Duration = .seconds(60)

  /// Whether a joining container needs a DNS redirect in a namespace that does not exist yet.
  package func awaitsDNSRedirect(inNamespace path: String) -> Bool {
    dispatcher.containers.ports(inNamespaces: [path])
      .contains(where: dispatcher.secondaryInterfaces.portsAwaitingRedirect.contains)
  }

  /// Holds a start until the redirect exists. One of the directories has the container's files.
  package func holdStart(ofContainerIn directories: [String]) {
    guard !isStopping else { return }
    for directory in directories {
      do throws(HostNetworkError) {
        let gate: FileOpenGate = if let startGate { startGate.gate } else { try makeStartGate() }
        startGate = (gate, dependencies.clock().advanced(by: Self.startGateTimeout))
        try gate.watch(directory)
      } catch {
        dependencies.logger.warning(
          "Docker may forward a container's first DNS queries; create it through the proxy",
          metadata: ["problem": "\(error)"])
        if startGate == nil { return }
      }
    }
  }

  func removeUnusedStartGate() {
    guard let expiry: MeshInstant = startGate?.expiry else { return }
    let isUnused: Bool = dispatcher.secondaryInterfaces.portsAwaitingRedirect.isEmpty
    if isUnused || expiry < dependencies.clock() { startGate = nil }
  }

  private func makeStartGate() throws(HostNetworkError) -> FileOpenGate {
    try FileOpenGate { [weak self] resume in
      guard let self else { return resume() }
      enqueue { control in
        control.changeUnlessStopping { dispatcher, _ in
          dispatcher.secondaryInterfaces.findNewNamespaces(dispatcher.containers.all)
        }
        resume()
      }
    }
  }
}
