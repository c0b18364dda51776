// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Logging

/// The tap that represents a memif or DPDK underlay to the kernel.
struct UnderlayTap {
  private let dependencies: Dependencies
  /// Nil for any other underlay.
  private(set) var tap: Tap?

  init(_ dependencies: Dependencies) { self.dependencies = dependencies }

  /// Inherits, creates or recreates the tap.
  mutating func make(_ settings: UnderlaySettings) throws(HostNetworkError) {
    guard let tapped = settings.tapped, let name = settings.interface else { return }
    tap = nil
    let options = Tap.Options(
      name: name, address: tapped.address, mac: tapped.firstMAC, mtu: tapped.mtu)
    if let released: Tap.Released = dependencies.inherited.takeTap() {
      do { try released.snapshot?.restore() } catch {
        dependencies.logger.error(
          "\(name) is not as it was before the handover; check its addresses and routes",
          metadata: ["problem": "\(error)"])
      }
      tap = try Tap.adopt(released, options)
    }
    if tap == nil { tap = try dependencies.host.makeTap(options) }
  }

  /// Removes the tap and the memif socket.
  mutating func remove(_ settings: UnderlaySettings) {
    guard tap.take() != nil else { return }
    dependencies.removeSocket(settings.tapped?.socket)
  }

  /// Gives the tap the NIC's MAC address, as switches and clouds may reject others. Closes the port
  /// on failure.
  func withOwnMAC(_ found: Link) throws(ControlPlaneError) -> Link {
    guard let tap, let mac = dependencies.engine.status(of: .underlay)?.mac, mac != found.mac else {
      return found
    }
    do throws(HostNetworkError) {
      try tap.setMAC(mac)
      return try dependencies.host.link(at: found.index) ?? found
    } catch {
      dependencies.closePort(.underlay)
      throw .host(error)
    }
  }
}
