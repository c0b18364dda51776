// SPDX-License-Identifier: Apache-2.0

package import Components
internal import Config
package import HostAPI
internal import HostNetwork
internal import Inet
internal import Replication
internal import Logging

extension ControlPlane {
  /// How often an attach is retried after an ARP probe finds a requested address in use.
  private static let answerTrialCount = 3

  /// Attaches a container to the overlay, or adds addresses to its existing interface.
  ///
  /// On return the container has connectivity. If this throws, nothing has changed.
  package func attach(
    _ request: AttachRequest
  ) async throws(ControlPlaneError) -> AttachmentReport {
    if isStopping { throw .stopping }
    let valid: AttachRequest.Validated
    do { valid = try request.validated() } catch { throw .request(error) }
    try dispatcher.checkNames(valid.names ?? [])
    try checkPorts(of: request, in: valid.namespace)
    if request.pod != nil, dispatcher.options.config.store.owner != nil {
      // A machine of a former cluster has Weft's CNI configuration, but no policies yet.
      try await wait(for: "weft-kube to send the cluster's policies", timeout: .seconds(20)) {
        $0.cluster.replicator.kubernetesReport != nil
      }
    }
    let report = try await attach(valid, asked: request.addresses)
    if valid.vlan == nil { await setIdentity(report, as: request) }
    await publishPorts(of: request, for: report)
    return report
  }

  /// Attaches without setting names or labels. Granted addresses are reported in the order of
  /// `asked`.
  func attach(
    _ valid: AttachRequest.Validated, asked: [AddressArgument]
  ) async throws(ControlPlaneError) -> AttachmentReport {
    if !valid.isConfigured { await waitForDeletedContainers(conflictingWith: valid) }
    if isStopping { throw .stopping }
    if let vlan = valid.vlan {
      return try change { dispatcher, _ throws(ControlPlaneError) in
        try dispatcher.addInterface(valid, to: vlan)
      }
    }
    // Check that the namespace exists before allocating and persisting an address.
    if valid.isConfigured { _ = try dependencies.container(of: valid) }
    if !valid.addresses.isEmpty {
      try change { dispatcher, _ in dispatcher.checkHolders(of: valid) }
    }
    let holder = dispatcher.holder(of: valid)
    return try await use(
      valid.addresses, valid.subnets, for: holder, timeout: valid.timeout
    ) { (addresses, allocated) throws(ControlPlaneError) in
      var wanted = valid
      wanted.addresses = addresses
      for trial in 0... {
        do throws(ControlPlaneError) {
          var report = try self.change { dispatcher, _ throws(ControlPlaneError) in
            try dispatcher.attach(wanted, allocated: allocated, isRetry: trial > 0)
          }
          report.granted = AddressListValidator.arranged(valid.addresses, allocated, as: asked)
          return report
        } catch {
          switch error {
          case .addressTaken(let claim, _)
          where trial < ControlPlane.answerTrialCount
            && !allocated.contains { $0.address == claim.address }:
            // The reply may have come from a local or remote container that is being removed.
            await self.wait(.milliseconds(250))
            continue
          case .alreadyAttached, .addressTaken, .refused:
            self.dependencies.logger.warning("not attached", metadata: ["problem": "\(error)"])
          default: break
          }
          throw error
        }
      }
      throw .stopping
    }
  }

  /// Waits up to 5 seconds for deleted containers to release the requested addresses. The kernel
  /// frees a namespace some time after its path, and not before its last process has exited.
  private func waitForDeletedContainers(conflictingWith request: AttachRequest.Validated) async {
    // After a timeout, the attach names the container that has the address.
    try? await wait(for: "a deleted container to disappear", timeout: .seconds(5)) {
      !$0.hasDeletedContainer(conflictingWith: request)
    }
  }

  /// Removes addresses from a container, and the interface with the last one. Returns the removed
  /// attachments.
  package func detach(_ request: DetachRequest) throws(ControlPlaneError) -> [AttachmentReport] {
    let taken: [AttachmentReport] = try change { dispatcher, _ throws(ControlPlaneError) in
      try dispatcher.detach(request)
    }
    for report in taken {
      dependencies.logger.info("detached", metadata: ["interface": "\(report.hostInterface)"])
    }
    return taken
  }
}
