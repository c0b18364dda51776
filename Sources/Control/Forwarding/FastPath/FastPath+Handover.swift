// SPDX-License-Identifier: Apache-2.0

import Glibc
package import Components
import Dispatch
package import Forwarding
package import Inet
package import Sealing
import Synchronization

// Keeps the kernel forwarding across a daemon restart (docs/how-to/outages.md).
//
// Each daemon has its own programs and maps; only the conntrack table is shared. The new daemon
// fills its maps while the old filters run, then replaces the filters one by one. Ports keep their
// indices, so both sets forward identically.
extension FastPath {
  /// The old daemon's BPF programs, which are still forwarding.
  package struct PreviousPrograms: Sendable {
    let maps: InheritedMaps
    /// Whether the old daemon's workers still read its punt path.
    let hasWorkers: Bool

    package init(_ maps: InheritedMaps, hasWorkers: Bool) {
      self.maps = maps
      self.hasWorkers = hasWorkers
    }
  }

  /// The kernel time until which a heartbeat sent now marks this process as alive.
  ///
  /// It is under 2 s away, when a container sends its third and last ARP request.
  static var livenessDeadline: UInt64 { DispatchTime.now().uptimeNanoseconds + 1_800_000_000 }

  /// Starts the heartbeat whose absence makes the BPF programs take over from the workers.
  package func startHeartbeat() {
    terms.withLock { $0.hasHeartbeat = true }
    // A dispatch timer would wake three threads for each beat.
    DispatchQueue(label: "weft.pulse").async { [weak self] in
      while self?.terms.withLock({ $0.isStopped }) == false {
        self?.writeLease()
        usleep(400_000)
      }
    }
  }

  package var inheritance: InheritedFastPathState? { predecessor.withLock { $0?.maps.inheritance } }

  package var inheritedStations: [MACAddress: InheritedFastPathState.MACLocation] {
    predecessor.withLock { $0 }?.maps.stations(at: ports.withLock { $0.inherited }) ?? [:]
  }

  package func takeOver() {
    guard let old = predecessor.withLock({ $0.take() }) else { return }
    // Create the decap device before the first packet arrives.
    renew()
    old.maps.close(except: ports.withLock { $0.inherited })
    // The old programs punt flows whose conntrack entries our workers have restamped.
    if !old.hasWorkers {
      old.maps.punt(to: terms.withLock { $0.puntPath.inputEnd }, until: Self.livenessDeadline)
    }
    ports.withLock { $0.replaceFilters() }
    // Make any old filter that could not be replaced drop everything.
    old.maps.close(except: ports.withLock { $0.replaced })
  }

  package func releaseMemifPort(_ port: PortIndex) -> ReleasedMemifPort? {
    engine.releaseMemifPort(port)
  }

  package func releaseKey(_ key: FrameKey, at place: UInt16) -> FrameKey? {
    engine.releaseKey(key, at: place)
  }

  package func setPuntPathPaused(_ isPaused: Bool) -> Bool { engine.setPuntPathPaused(isPaused) }

  package func drain() -> Bool { engine.drain() }

  package func retire() {
    terms.withLock { $0.isRetired = true }
    paths.withLock { $0.retire() }
  }
}
