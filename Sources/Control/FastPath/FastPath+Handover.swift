// SPDX-License-Identifier: Apache-2.0

package import ControlTypes
import Dispatch
import HostNetwork
import Forwarding
package import Inet
import Synchronization

// How the kernel goes on carrying frames from one daemon to the next (docs/how-to/restarts.md).
//
// Each daemon has programs and maps of its own; only the table of connections is shared. A
// successor fills its maps while the predecessor's filters work, and then replaces those one by
// one. Ports keep their numbers, so frames are carried alike under both.
extension FastPath {
  /// A daemon whose programs still carry frames.
  package struct PreviousPrograms: Sendable {
    let maps: InheritedMaps
    /// Whether its workers still read its punt path.
    let hasWorkers: Bool

    package init(_ maps: InheritedMaps, hasWorkers: Bool) {
      self.maps = maps
      self.hasWorkers = hasWorkers
    }
  }

  /// Until when this process counts as running from now on, by the kernel's clock.
  ///
  /// After 2 s a container's kernel asks for an address for the third and last time.
  static var membershipDeadline: UInt64 { DispatchTime.now().uptimeNanoseconds + 1_800_000_000 }

  /// Has the programs stand in for the workers as soon as this process runs no more.
  package func beginPulse() {
    terms.withLock { terms in
      let timer = DispatchSource.makeTimerSource(queue: DispatchQueue(label: "weft.pulse"))
      timer.schedule(deadline: .now(), repeating: .milliseconds(400), leeway: .milliseconds(50))
      timer.setEventHandler { @Sendable [weak self] in self?.writeLease() }
      timer.activate()
      terms.pulse = timer
    }
  }

  package var inheritance: InheritedFastPathState? { predecessor.withLock { $0?.maps.inheritance } }

  package var inheritedStations: [MACAddress: InheritedFastPathState.MACLocation] {
    predecessor.withLock { $0 }?.maps.stations(at: ports.withLock { $0.inherited }) ?? [:]
  }

  package func takeOver() {
    guard let old = predecessor.withLock({ $0.take() }) else { return }
    // The decap device is to be there before the first packet.
    renew()
    old.maps.close(except: ports.withLock { $0.inherited })
    // An entry of conntrack that our workers have stamped is one that its programs punt.
    if !old.hasWorkers {
      old.maps.punt(to: terms.withLock { $0.puntPath.near }, until: Self.membershipDeadline)
    }
    ports.withLock { $0.replaceFilters() }
    // Only of use if one could not be replaced: that is to let nothing pass.
    old.maps.close(except: ports.withLock { $0.replaced })
  }

  package func retire() {
    terms.withLock { $0.isRetired = true }
    paths.withLock { $0.retire() }
  }
}
