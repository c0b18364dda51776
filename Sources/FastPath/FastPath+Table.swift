// SPDX-License-Identifier: Apache-2.0

import CPrograms
package import ControlPlane
import Dispatch
package import Forwarding
package import Inet
package import Reports
import Synchronization

extension FastPath: KernelTable {
  /// How long the table holds without a word of the daemon.
  private static let leaseNanoseconds: UInt64 = 10_000_000_000

  package func setStation(_ mac: MACAddress, at location: Location?) {
    programs.stations[mac.bits] = location.map { cprograms_station(location: $0.bits, is_seen: 0) }
  }

  package func takeMark(of mac: MACAddress) -> Bool {
    guard let station = programs.stations[mac.bits], station.is_seen != 0 else { return false }
    setStation(mac, at: Location(bits: station.location))
    return true
  }

  package func setWays(_ wanted: [Location: KernelWay]) { ways.withLock { $0.set(wanted) } }

  package func renew() {
    writeLease()
    ports.withLock { $0.removeIdleDetours() }
    ways.withLock { $0.mend() }
  }

  /// By the kernel's own clock, as that is what the programs compare it with.
  func writeLease() {
    programs.lease[0] = cprograms_lease(
      end: DispatchTime.now().uptimeNanoseconds + Self.leaseNanoseconds,
      underlay: UInt32(PortIndex.underlay.number),
      is_paused: isPaused.load(ordering: .relaxed) ? 1 : 0)
  }

  package var report: FastPathReport {
    let (carried, hasUnderlay) = ports.withLock { ($0.carriedCount, $0.isCarried(.underlay)) }
    guard hasUnderlay else {
      return FastPathReport(
        carried: carried,
        reason: "frames of other hosts pass the engine: the underlay is used through sockets, has"
          + " faults on purpose, or before Linux 6.6 an MTU above 3506")
    }
    return ways.withLock {
      FastPathReport(carried: carried, hosts: $0.hosts, reason: $0.trouble ?? "")
    }
  }
}
