// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Logging
internal import Mesh

/// Inspects a container's interface, and brings it and its attachment into agreement.
struct InterfaceReconciler {
  enum Outcome {
    /// The interface could not be inspected, and the attachment is unchanged.
    case unknown
    case updated
    /// The runtime has moved the interface into its container.
    case arrived
    case departed(ContainerAttachment.CloseAction)
  }

  /// The prefix that containers route to the DNS resolver, or nil if DNS is disabled.
  let resolver: IPv4Prefix?
  private let dependencies: Dependencies
  /// The number of addresses that others have removed.
  private(set) var lostAddressCount: UInt64 = 0

  init(resolver: IPv4Prefix?, _ dependencies: Dependencies) {
    self.resolver = resolver
    self.dependencies = dependencies
  }

  mutating func reconcile(
    _ attachment: inout ContainerAttachment, at now: MeshInstant, _ outbox: inout EventOutbox
  ) -> Outcome {
    do throws(HostNetworkError) {
      switch try dependencies.host.inspect(attachment.interface) {
      case nil: return .unknown
      case .gone: return .departed(.gone)
      case .moved: return .departed(attachment.departureAfterMove)
      case .present where attachment.isAbandoned(dependencies): return .departed(.abandoned)
      case .present(let presence):
        track(&attachment, presence, at: now, &outbox)
        return .updated
      case .awaited(let hostEnd):
        wait(&attachment, on: hostEnd, at: now, &outbox)
        return .updated
      case .arrived(let presence):
        try complete(&attachment, presence, at: now, &outbox)
        return .arrived
      }
    } catch {
      attachment.warn(of: error, dependencies)
      return .unknown
    }
  }

  /// Keeps the port open while the runtime has yet to move the interface into its container.
  private func wait(
    _ attachment: inout ContainerAttachment, on hostEnd: Link, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) {
    attachment.mtu = hostEnd.mtu
    attachment.problem =
      attachment.serve(on: hostEnd, at: now, dependencies, &outbox) ?? "waiting for its container"
  }

  /// Completes an attachment whose interface has been moved into its container.
  private mutating func complete(
    _ attachment: inout ContainerAttachment, _ presence: ContainerLinkState.LinkDetails,
    at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(HostNetworkError) {
    attachment.interface = try dependencies.host.adopt(attachment.interface, presence)
    attachment.problem = nil
    if attachment.bandwidth != nil { attachment.limit(dependencies) }
    attachment.lead(to: resolver, dependencies)
    dependencies.logger.info("attached", metadata: attachment.metadata)
    attachment.emit(&outbox)
    // Best effort: the namespace path may be inaccessible, and neighbours can still use ARP.
    try? dependencies.host.announce(attachment.interface)
    // `adopt` may just have added addresses.
    var presence: ContainerLinkState.LinkDetails = presence
    presence.addresses = attachment.interface.record.addresses
    track(&attachment, presence, at: now, &outbox)
  }

  private mutating func track(
    _ attachment: inout ContainerAttachment, _ presence: ContainerLinkState.LinkDetails,
    at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    let lostBefore: Int = attachment.lostCount
    let findings = InterfaceDrift(attachment.interface.record, presence)
    attachment.interface.recordHostEnd(presence.hostEnd.name)
    let unrecorded: String? = attachment.record(findings, dependencies)
    lostAddressCount += UInt64(attachment.lostCount - lostBefore)
    attachment.mtu = findings.mtu
    let problem: String? =
      attachment.serve(on: presence.hostEnd, at: now, dependencies, &outbox)
      ?? attachment.lastingProblem(of: findings, at: now) ?? unrecorded
    attachment.disableOffloads(dependencies)
    attachment.track(presence.containerEnd.mac, &outbox)
    // A sandbox such as gVisor takes the addresses away, and sends no membership reports.
    let takesAll: Bool =
      presence.containerEnd.takesAllFloods() || !findings.missingAddresses.isEmpty
    outbox.send(.listeners(.takesAllFloods(attachment.port, takesAll)))
    if problem != attachment.problem {
      attachment.problem = problem
      if problem == nil { attachment.lead(to: resolver, dependencies) }
      dependencies.logger.notice(
        "container",
        metadata: attachment.metadata.merging(["problem": "\(problem ?? "none any more")"]) { $1 })
    }
    if attachment.lostCount > lostBefore { attachment.emit(&outbox) }
  }
}

extension ContainerAttachment {
  func warn(of error: HostNetworkError, _ dependencies: Dependencies) {
    dependencies.logger.warning(
      "container", metadata: metadata.merging(["problem": "\(error)"]) { $1 })
  }
}
