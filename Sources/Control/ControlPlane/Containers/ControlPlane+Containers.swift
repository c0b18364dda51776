// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Inet
internal import Logging
package import Reports

// Requests about containers.
extension ControlPlane {
  /// How often an address may be answered for before that counts, but for the last time.
  private static let answerTrialCount = 3

  /// Attaches a container with addresses that are its own by now (`Dispatcher.attach`).
  func attach(
    _ request: AttachRequest.Validated, allocated: [IPv4Prefix]
  ) async throws(ControlPlaneError) -> AttachmentReport {
    for trial in 0... {
      if isStopping { throw .stopping }
      defer { settle() }
      do throws(ControlPlaneError) {
        return try dispatcher.attach(request, allocated: allocated, isRetry: trial > 0)
      } catch {
        switch error {
        case .addressTaken(let claim, _)
        where trial < ControlPlane.answerTrialCount
          && !allocated.contains { $0.address == claim.address }:
          // Whoever answered may be a container that is just being removed, here or elsewhere.
          try? await Task.sleep(for: .milliseconds(250))
          continue
        case .alreadyAttached, .addressTaken:
          surroundings.logger.warning("not attached", metadata: ["problem": "\(error)"])
        default: break
        }
        throw error
      }
    }
    throw .stopping
  }

  /// Takes addresses from a container, and its interface with the last of them; returns what was
  /// taken.
  package func detach(_ request: DetachRequest) throws(ControlPlaneError) -> [AttachmentReport] {
    defer { settle() }
    let taken = try dispatcher.detach(request)
    for report in taken {
      surroundings.logger.info("detached", metadata: ["interface": "\(report.hostInterface)"])
    }
    return taken
  }
}
