// SPDX-License-Identifier: Apache-2.0

package import Components
internal import FoundationEssentials
internal import IPAM
package import IPAMAPI
internal import IPAMComponents
package import Inet
internal import Mesh

// Requests for named networks.
extension ControlPlane {
  /// How long podman has to store a network after its plugin has answered.
  private static let podmanTimeout: Duration = .seconds(10)
  private static let agreementTimeout: Duration = .seconds(10)

  package func networkReports() -> [NetworkReport] { dispatcher.networks?.reports ?? [] }

  /// Returns the network's subnet, which stays claimed while a runtime or a container uses it.
  ///
  /// `exists` restores the claim of a network that may have running containers.
  package func claimNetwork(
    _ request: NetworkRequest, exists: Bool = false
  ) async throws(ControlPlaneError) -> IPv4Prefix {
    do { try request.check() } catch { throw .request(error) }
    guard let networks = dispatcher.networks else {
      throw .noAllocation(dispatcher.options.allocationBlocker)
    }
    cleanUpNetworks()
    let subnet: IPv4Prefix
    defer { notify { $0.networks?.abandon(request.name, &$1) } }
    if let given = request.subnet {
      subnet = given
      if !exists { try await agree(on: given, of: request.name) }
    } else {
      subnet = try await agreeOnSubnet(of: request.name)
    }
    let now: MeshInstant = dependencies.clock()
    do throws(ControlPlaneError) {
      try await commit { outbox throws(ControlPlaneError) in
        _ = try networks.claim(request.name, at: subnet, exists: exists, at: now, &outbox)
        guard let name = request.podman else { return }
        unstoredPodmanNetworks[name] = now.advanced(by: Self.podmanTimeout)
        networks.setPodmanSubnet(subnet, of: name, at: now, &outbox)
      }
    } catch {
      // The store retries, and the runtime's own record restores the claim.
      guard case .notSaved = error else { throw error }
    }
    return subnet
  }

  private func agreeOnSubnet(of name: String) async throws(ControlPlaneError) -> IPv4Prefix {
    let deadline: MeshInstant = dependencies.clock().advanced(by: NetworkRequest.timeout)
    notify { $0.addresses?.establish(at: dependencies.clock(), &$1) }
    repeat {
      guard let space: [AddressRange] = dispatcher.addresses?.reachableSpace else { continue }
      let subnet: IPv4Prefix? = try change { () throws(ControlPlaneError) in
        try dispatcher.run { outbox throws(ControlPlaneError) in
          try dispatcher.networks?.claim(name, in: space, at: dependencies.clock(), &outbox)
        }
      }
      if let subnet { return subnet }
    } while (try? await Task.sleep(for: .milliseconds(10))) != nil
      && dependencies.clock() < deadline
    throw .addressAwaited("too few hosts have answered to choose a subnet for the network \(name)")
  }

  /// Waits until the other hosts accept a subnet outside the allocation range.
  private func agree(on subnet: IPv4Prefix, of name: String) async throws(ControlPlaneError) {
    let deadline: MeshInstant = dependencies.clock().advanced(by: Self.agreementTimeout)
    while true {
      let obstacle: String? = try change { () throws(ControlPlaneError) in
        try dispatcher.run { outbox throws(ControlPlaneError) in
          try dispatcher.networks?.propose(name, at: subnet, at: dependencies.clock(), &outbox)
        }
      }
      guard let obstacle else { return }
      notify { $0.addresses?.establish(at: dependencies.clock(), &$1) }
      guard dependencies.clock() < deadline, (try? await Task.sleep(for: .milliseconds(10))) != nil
      else {
        throw .refused(.subnetUnavailable, "the network \(name) cannot have \(subnet): \(obstacle)")
      }
    }
  }

  /// Replaces the subnets of Docker's Weft networks, named or not.
  package func setDockerSubnets(_ subnets: [IPv4Prefix]) {
    notify { $0.networks?.setDockerSubnets(subnets, at: dependencies.clock(), &$1) }
    cleanUpNetworks()
  }

  /// Notices removed podman networks, which podman does not report to plugins, and removes the
  /// host's addresses from released networks.
  func cleanUpNetworks() {
    guard !isStopping, let networks = dispatcher.networks else { return }
    let now: MeshInstant = dependencies.clock()
    for name in networks.podmanNetworks {
      if FileManager.default.fileExists(atPath: "\(NetworkRequest.podmanDirectory)/\(name).json") {
        unstoredPodmanNetworks[name] = nil
      } else if unstoredPodmanNetworks[name] ?? now <= now {
        unstoredPodmanNetworks[name] = nil
        notify { networks.setPodmanSubnet(nil, of: name, at: now, &$1) }
      }
    }
    let obsolete: [IPv4Prefix] = networks.takeObsoleteHostAddresses()
    guard !obsolete.isEmpty else { return }
    _ = try? dispatcher.hide(obsolete)
    settle()
  }
}
