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
    guard dispatcher.networks != nil else {
      throw .noAllocation(dispatcher.options.allocationBlocker)
    }
    cleanUpNetworks()
    let subnet: IPv4Prefix
    defer { changeUnlessStopping { $0.networks?.abandon(request.name, &$1) } }
    if let given = request.subnet {
      subnet = given
      if !exists { try await agree(on: given, of: request.name) }
    } else {
      subnet = try await agreeOnSubnet(of: request.name)
    }
    let now: MeshInstant = dependencies.clock()
    do throws(ControlPlaneError) {
      try await changeAndSave { dispatcher, outbox throws(ControlPlaneError) in
        _ = try dispatcher.networks?.claim(
          request.name, at: subnet, exists: exists, at: now, &outbox)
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

  private func agreeOnSubnet(of name: String) async throws(ControlPlaneError) -> IPv4Prefix {
    try establishRing()
    var subnet: Result<IPv4Prefix?, ControlPlaneError> = .success(nil)
    try? await wait(for: "a subnet for the network \(name)", timeout: NetworkRequest.timeout) {
      subnet = $0.advanceClaim(ofNetwork: name)
      return subnet != .success(nil)
    }
    if let subnet = try subnet.get() { return subnet }
    if isStopping { throw .stopping }
    throw .addressAwaited(
      "too few hosts have answered to choose a subnet for the network \(name)"
        + (dispatcher.networks?.adviceAboutAbsentHosts ?? ""))
  }

  /// Waits until the other hosts accept a subnet outside the allocation range.
  private func agree(on subnet: IPv4Prefix, of name: String) async throws(ControlPlaneError) {
    var obstacle = try change { dispatcher, _ in dispatcher.advanceProposal(of: subnet, for: name) }
    guard try obstacle.get() != nil else { return }
    try establishRing()
    try? await wait(for: "the hosts to accept \(subnet)", timeout: Self.agreementTimeout) {
      obstacle = $0.advanceProposal(of: subnet, for: name)
      return (try? obstacle.get()) == nil
    }
    guard let reason = try obstacle.get() else { return }
    if isStopping { throw .stopping }
    throw .refused(.subnetUnavailable, "the network \(name) cannot have \(subnet): \(reason)")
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

extension Dispatcher {
  /// Returns the network's subnet, or nil until the hosts agree on one.
  func advanceClaim(ofNetwork name: String) -> Result<IPv4Prefix?, ControlPlaneError> {
    guard let space: [AddressRange] = addresses?.reachableSpace else { return .success(nil) }
    return run { outbox in
      Result { () throws(ControlPlaneError) in
        try networks?.claim(name, in: space, at: dependencies.clock(), &outbox)
      }
    }
  }

  /// Returns what the proposal waits for, or nil once it is accepted.
  func advanceProposal(
    of subnet: IPv4Prefix, for name: String
  ) -> Result<String?, ControlPlaneError> {
    run { outbox in
      Result { () throws(ControlPlaneError) in
        try networks?.propose(name, at: subnet, at: dependencies.clock(), &outbox)
      }
    }
  }
}
