// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import HostNetwork
internal import Logging

/// Closes containers' ports and deletes their veth pairs.
struct AttachmentRemover {
  private let dependencies: Dependencies
  /// Errors from deleting the veth pairs of detached containers.
  private var failures: [PortIndex: HostNetworkError] = [:]
  /// The number of attachments that have ended without a request.
  private(set) var lostCount: UInt64 = 0

  init(_ dependencies: Dependencies) { self.dependencies = dependencies }

  /// Closes a port that is in no snapshot any more. Returns whether the attachment has ended.
  mutating func close(
    _ attachment: inout ContainerAttachment, for departure: ContainerAttachment.CloseAction
  ) -> Bool {
    switch departure {
    case .reopen:
      dependencies.closePort(attachment.port)
      attachment.departure = nil
      return false
    case .gone:
      dependencies.closePort(attachment.port)
      recordLoss(of: attachment, because: "its interface is gone")
    case .moved:
      guard delete(&attachment) else { return false }
      recordLoss(of: attachment, because: "its interface was moved to another namespace")
    case .abandoned:
      guard delete(&attachment) else { return false }
      recordLoss(of: attachment, because: "its namespace is gone from its path, and its client too")
    case .detach:
      guard delete(&attachment) else { return false }
    }
    dependencies.removeSocket(attachment.memif)
    return true
  }

  /// Returns the error that prevented a detach from completing, if any.
  mutating func takeFailure(at port: PortIndex) -> HostNetworkError? {
    failures.removeValue(forKey: port)
  }

  /// Returns false if the veth pair could not be deleted. The attachment is then rechecked later.
  private mutating func delete(_ attachment: inout ContainerAttachment) -> Bool {
    dependencies.closePort(attachment.port, keepsProgram: true)
    do {
      try dependencies.host.delete(attachment.interface)
      return true
    } catch {
      attachment.problem = "\(attachment.interface.hostEnd) cannot be deleted: \(error)"
      if attachment.departure == .detach {
        attachment.departure = nil
        failures[attachment.port] = error
      } else {
        attachment.warn(of: error, dependencies)
      }
      return false
    }
  }

  private mutating func recordLoss(of attachment: ContainerAttachment, because reason: String) {
    guard !attachment.hasExitedInDocker(dependencies) else { return }
    lostCount += 1
    dependencies.logger.notice(
      "container lost", metadata: attachment.metadata.merging(["reason": "\(reason)"]) { $1 })
  }

  // MARK: Stop

  /// Closes the ports that two daemons cannot share: all except those with a tc filter, and the
  /// memif ports if `keepsMemif` is set.
  func closeExclusivePorts(of attachments: AttachmentTable, keepsMemif: Bool) {
    for (port, attachment) in attachments.byPort where attachment.isOpen {
      if keepsMemif, attachment.memif != nil { continue }
      let hasFilter: Bool =
        attachment.interface.record.isVeth
        && dependencies.engine.status(of: port)?.mode == .segments
      if !hasFilter { dependencies.closePort(port, keepsProgram: true) }
    }
  }

  /// Continues after errors and returns them.
  func removeAll(_ all: [ContainerAttachment]) -> [(what: String, problem: String)] {
    var left: [(String, String)] = []
    for attachment in all {
      for failure in dependencies.engine.closePort(attachment.port, keepsProgram: true) {
        left.append(("a port", "\(failure)"))
      }
      dependencies.removeSocket(attachment.memif)
    }
    do { try dependencies.host.deleteAll(all.map(\.interface)) } catch {
      // One interface must not keep the others.
      for interface in all.map(\.interface) {
        do { try dependencies.host.delete(interface) } catch {
          left.append((interface.hostEnd, "\(error)"))
        }
      }
    }
    return left
  }
}
