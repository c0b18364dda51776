// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import HostNetwork
internal import Inet
internal import Logging
package import Reports

// Requests about containers.
extension ControlPlane {
  /// How often an address may be answered for before that counts, but for the last time.
  private static let answerTrialCount = 3

  /// Gives a container an interface on the overlay, or more addresses on the one it has: those that
  /// were asked for, or some of the subnets that were.
  ///
  /// When this returns the container can send and be reached. If it throws, nothing has changed.
  package func attach(
    _ request: AttachRequest
  ) async throws(ControlPlaneError) -> AttachmentReport {
    if isStopping { throw .stopping }
    let valid: AttachRequest.Validated
    do { valid = try request.validated() } catch { throw .request(error) }
    try dispatcher.checkNames(valid.names ?? [])
    try checkPorts(of: request, in: valid.namespace)
    let report = try await attach(valid, asked: request.addresses)
    if valid.vlan == nil { await introduce(report, as: request) }
    await publishPorts(of: request, for: report)
    return report
  }

  /// The same without names and labels; what is granted comes in the order in which it was `asked`.
  func attach(
    _ valid: AttachRequest.Validated, asked: [AddressArgument]
  ) async throws(ControlPlaneError) -> AttachmentReport {
    if isStopping { throw .stopping }
    if let vlan = valid.vlan {
      defer { settle() }
      return try dispatcher.addInterface(valid, to: vlan)
    }
    // Before an address is taken and written down for it.
    if valid.isConfigured { _ = try dependencies.container(of: valid) }
    dispatcher.checkHolders(of: valid)
    let holder = dispatcher.holder(of: valid)
    return try await use(
      valid.addresses, valid.subnets, for: holder, timeout: valid.timeout
    ) { (addresses, allocated) throws(ControlPlaneError) in
      var wanted = valid
      wanted.addresses = addresses
      for trial in 0... {
        if self.isStopping { throw .stopping }
        defer { self.settle() }
        do throws(ControlPlaneError) {
          var report = try self.dispatcher.attach(wanted, allocated: allocated, isRetry: trial > 0)
          report.granted = AddressList.arranged(valid.addresses, allocated, as: asked)
          return report
        } catch {
          switch error {
          case .addressTaken(let claim, _)
          where trial < ControlPlane.answerTrialCount
            && !allocated.contains { $0.address == claim.address }:
            // Whoever answered may be a container that is just being removed, here or elsewhere.
            try? await Task.sleep(for: .milliseconds(250))
            continue
          case .alreadyAttached, .addressTaken:
            self.dependencies.logger.warning("not attached", metadata: ["problem": "\(error)"])
          default: break
          }
          throw error
        }
      }
      throw .stopping
    }
  }

  /// Takes addresses from a container, and its interface with the last of them; returns what was
  /// taken.
  package func detach(_ request: DetachRequest) throws(ControlPlaneError) -> [AttachmentReport] {
    defer { settle() }
    let taken = try dispatcher.detach(request)
    for report in taken {
      dependencies.logger.info("detached", metadata: ["interface": "\(report.hostInterface)"])
    }
    return taken
  }
}
