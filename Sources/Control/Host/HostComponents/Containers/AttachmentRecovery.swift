// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import Forwarding
internal import HostAPI
internal import HostNetwork
internal import Logging

/// Finds the attachments that the previous daemon has left in the kernel.
struct AttachmentRecovery {
  /// An interface with the port that it had, if that is known.
  typealias Found = (interface: ContainerInterface, port: PortIndex?)

  /// The DPDK devices configured at startup, for restoring their ports.
  private let devices: [DPDKDevice]
  private let dependencies: Dependencies

  init(devices: [DPDKDevice], _ dependencies: Dependencies) {
    self.devices = devices
    self.dependencies = dependencies
  }

  /// Deletes incomplete interfaces, and returns the others in the order in which to open them.
  func interfaces() throws(ControlPlaneError) -> [Found] {
    let listing: RecoveredAttachments
    do { listing = try dependencies.host.attachments() } catch { throw .host(error) }
    removeIncomplete(of: listing)
    for ignored in listing.ignored {
      dependencies.logger.warning(
        "interface with a damaged record",
        metadata: ["interface": "\(ignored.interface)", "reason": "\(ignored.reason)"])
    }
    let known: [UInt32: PortIndex] = dependencies.engine.kernelTable?.inheritance?.ports ?? [:]
    let numbered: [Found] = listing.attachments.map {
      ($0, known[UInt32($0.hostEndIndex.rawValue)])
    }
    // The old daemon serves its memif ports until the first is opened, so they follow the veths.
    let others: [Found] = numbered.filter { $0.port == nil }
      .map { ($0.interface, dependencies.inherited.indices[$0.interface.hostEnd]) }
    return (numbered + others).filter { $0.port != nil } + others.filter { $0.port == nil }
  }

  func attachment(of interface: ContainerInterface, at port: PortIndex) -> ContainerAttachment {
    var attachment = ContainerAttachment(interface, at: port)
    if let device = devices.first(where: { $0.path == interface.record.namespacePath }) {
      attachment.device = device
    }
    return attachment
  }

  private func removeIncomplete(of listing: RecoveredAttachments) {
    let logger: Logger = dependencies.logger
    do {
      for name in try dependencies.host.removeUnfinished(of: listing) {
        logger.notice("incomplete interface removed", metadata: ["interface": "\(name)"])
      }
    } catch {
      logger.error("cannot remove incomplete interfaces", metadata: ["problem": "\(error)"])
    }
  }
}
