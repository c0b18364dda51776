// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import IPAMAPI
import Inet

/// The CNI IPAM role: allocates addresses for another plugin that creates the interface.
struct IPAMPlugin {
  private let invocation: CNIInvocation
  private let client: APIClient

  init(_ invocation: CNIInvocation) {
    self.invocation = invocation
    client = APIClient(socketPath: invocation.socket)
  }

  /// Runs the command and returns its output, if any.
  func run() throws(PluginError) -> String? {
    switch invocation.command {
    case .add: return try add().written()
    case .delete: try release(invocation.attachmentID)
    case .check: try check()
    case .status: try client.checkService(withAddresses: true)
    case .collect:
      let known = try client.addressesByHolder().keys.compactMap(attachmentID)
      try invocation.validAttachments().sweep(known, release)
    }
    return nil
  }

  /// Returns the IPAM owner ID. It includes the network name because `GC` is per network.
  private func holder(_ attachmentID: CNIAttachmentID) -> String {
    Owner.cni(
      container: attachmentID.containerID, interface: attachmentID.ifname,
      network: invocation.network
    ).description
  }

  private func attachmentID(_ holder: String) -> CNIAttachmentID? {
    guard case .cni(let container, let interface, invocation.network) = Owner(holder) else {
      return nil
    }
    return CNIAttachmentID(containerID: container, ifname: interface)
  }

  private func add() throws(PluginError) -> CNIResult {
    let (subnet, gateway) = (try invocation.subnet(), try invocation.gateway())
    let holder = holder(invocation.attachmentID)
    var addresses = try invocation.wantedAddresses(client)
    let isNew = try client.addressesByHolder()[holder] == nil
    do throws(APIClientError) {
      for prefix in addresses { try client.call(API.claim, (holder, prefix)) }
      if addresses.isEmpty, let subnet {
        addresses = try client.call(API.allocateInSubnet, (holder, subnet))
      } else if addresses.isEmpty {
        addresses = try client.call(API.allocate, holder)
      }
    } catch {
      if isNew { try? release(invocation.attachmentID) }
      throw PluginError(error)
    }
    var result = CNIResult(cniVersion: invocation.version)
    result.ips = CNIResult.addresses(
      addresses, gateway: gateway, alsoIn: try? client.call(API.allocation).ipv6Prefix,
      interface: nil,
      for: invocation.version)
    result.routes = invocation.configuration.ipam?.routes
    result.dns = invocation.configuration.dns
    return result
  }

  private func release(_ attachmentID: CNIAttachmentID) throws(PluginError) {
    do { try client.call(API.release, holder(attachmentID)) } catch {
      // Status 400 means there was nothing to release.
      if case .refused(status: 400, _) = error { return }
      throw PluginError(error)
    }
  }

  private func check() throws(PluginError) {
    guard let held = try client.addressesByHolder()[holder(invocation.attachmentID)] else {
      throw PluginError(
        .changed, "\(invocation.attachmentID) has no address: restart the container")
    }
    try invocation.checkEarlierAddresses(areAmong: held)
  }
}
