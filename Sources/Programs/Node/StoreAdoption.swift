// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Config
internal import ControlPlane
internal import HostNetwork
internal import IPAMAPI
internal import Inet
internal import Logging
internal import Store

/// Opens the store, and sets it aside first if it was written for another `store.owner`.
struct StoreAdoption {
  private let configuration: Configuration
  private let logger: Logger

  init(_ configuration: Configuration, logger: Logger) {
    self.configuration = configuration
    self.logger = logger
  }

  func open() throws(StoreError) -> (StoreWriter, StoredState) {
    let path: String = configuration.storePath
    var (writer, stored) = try HostReset.openStore(at: path)
    guard let id: String = configuration.store.owner else { return (writer, stored) }
    let owner = StoreOwner(id: id, name: configuration.mesh.name)
    let relation: StoreOwner.Relation
    do {
      relation = try owner.relation(to: stored, from: path)
    } catch {
      writer.close()
      throw error
    }
    // The kernel comes first, so that a crash leaves the reason for cleaning it up.
    let gateways: [IPv4Prefix] =
      relation == .own ? [] : cleanKernel(detachesContainers: relation == .otherCluster)
    let holder: String = AddressOwnerReport.host
    let changes: [StoreChange] = [owner.record] + gateways.map { .held($0, holder: holder) }
    guard relation == .own || relation == .blank else {
      logger.notice("the store belongs to a former cluster or Node, and is set aside")
      writer.close()
      return try HostReset.replaceStore(stored, at: path, adding: changes)
    }
    // The control plane retries and reports failed writes.
    writer.save(changes, areLasting: true) { _ in }
    stored.held += gateways.map { StoredAllocation($0, holder: holder) }
    return (writer, stored)
  }

  /// Removes weft0, whose addresses another host may get. If containers remain that need those
  /// addresses as gateways, returns the addresses instead.
  private func cleanKernel(detachesContainers: Bool) -> [IPv4Prefix] {
    do throws(HostNetworkError) {
      let host = try KernelHost(ipv6: nil)
      let containers: [ContainerInterface] = try host.attachments().attachments
      if !detachesContainers, !containers.isEmpty {
        guard let link: Link = try host.link(named: "weft0") else { return [] }
        return try host.addresses(of: link.index)
      }
      _ = try HostVethPair.remove()
      for container in containers { try host.delete(container) }
    } catch {
      logger.error(
        "interfaces of a former cluster may remain; reboot this host",
        metadata: ["problem": "\(error)"])
    }
    return []
  }
}
