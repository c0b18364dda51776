// SPDX-License-Identifier: Apache-2.0

package import Components
internal import Config
internal import FoundationEssentials
package import IPAMAPI
internal import IPAMComponents
package import Inet
internal import Mesh

// Requests for named networks.
extension ControlPlane {
  /// How long podman has to store a network after its plugin has answered.
  private static let podmanTimeout: Duration = .seconds(10)

  package func networkReports() -> [NetworkReport] { dispatcher.networks?.reports ?? [] }

  /// Returns the network's subnet, which stays claimed while a runtime or a container uses it.
  ///
  /// `exists` restores the claim of a network that may have running containers.
  package func claimNetwork(
    _ request: NetworkRequest, exists: Bool = false
  ) async throws(ControlPlaneError) -> IPv4Prefix {
    do { try request.check() } catch { throw .request(error) }
    cleanUpNetworks()
    let subnet: IPv4Prefix = try await perform(.declarable(.network(request)), exists: exists)[0]
    let now: MeshInstant = dependencies.clock()
    do throws(ControlPlaneError) {
      try await changeAndSave { dispatcher, outbox in
        guard let name = request.podman else { return }
        unstoredPodmanNetworks[name] = now.advanced(by: Self.podmanTimeout)
        dispatcher.networks?.setPodmanSubnet(subnet, of: name, at: now, &outbox)
      }
    } catch {
      // The store retries, and the runtime's own record restores the claim.
      guard case .notSaved = error else { throw error }
    }
    return subnet
  }

  /// Replaces the subnets of Docker's Weft networks, named or not.
  package func setDockerSubnets(_ subnets: [IPv4Prefix]) {
    changeUnlessStopping { $0.networks?.setDockerSubnets(subnets, at: dependencies.clock(), &$1) }
    cleanUpNetworks()
  }

  /// Notices removed podman networks, which podman does not report to plugins, and removes the
  /// host's addresses from released networks.
  func cleanUpNetworks() {
    guard !isStopping, let networks = dispatcher.networks else { return }
    if !isCheckingPodmanNetworks, !networks.podmanNetworks.isEmpty {
      isCheckingPodmanNetworks = true
      Task { await checkPodmanNetworks() }
    }
    guard networks.hasReleasedNetworks else { return }
    changeUnlessStopping { $0.networks?.announceEndedNetworks(&$1) }
  }

  private func checkPodmanNetworks() async {
    defer { isCheckingPodmanNetworks = false }
    let start: MeshInstant = dependencies.clock()
    let names: [String] = dispatcher.networks.map { Array($0.podmanNetworks) } ?? []
    let folder: String = NetworkRequest.podmanDirectory
    let stored: [String] = await onThread {
      names.filter { FileManager.default.fileExists(atPath: "\(folder)/\($0).json") }
    }
    for name in names {
      if stored.contains(name) {
        unstoredPodmanNetworks[name] = nil
      } else if unstoredPodmanNetworks[name] ?? start <= start {
        unstoredPodmanNetworks[name] = nil
        changeUnlessStopping {
          $0.networks?.setPodmanSubnet(nil, of: name, at: dependencies.clock(), &$1)
        }
      }
    }
  }
}
