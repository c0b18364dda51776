// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Forwarding
internal import Inet
internal import Routing

/// The MAC addresses of isolated local containers, which frames from other hosts cannot move.
struct PinnedMACs {
  /// For how long a claim is reported after its last frame.
  private static let claimSeconds: Int = 30
  /// A shorter claim may consist of frames that were in flight while a container moved here.
  private static let graceSeconds: Int = 2

  private struct Claim {
    var location: Location
    var ageSeconds: Int = 0
    var silentSeconds: Int = 0
  }

  private var ports: [MACAddress: PortIndex] = [:]
  private var migratingPorts: Set<PortIndex> = []
  private var claims: [MACAddress: Claim] = [:]

  mutating func track(_ rules: IsolationRules) {
    ports = Dictionary(rules.ports.map { ($0.value.mac, $0.key) }) {
      $0.number < $1.number ? $0 : $1
    }
    for mac in claims.keys where ports[mac] == nil { claims[mac] = nil }
  }

  mutating func track(_ container: AttachedContainer?, at port: PortIndex) {
    if container?.canMigrate == true {
      migratingPorts.insert(port)
    } else {
      migratingPorts.remove(port)
    }
  }

  func port(of mac: MACAddress) -> PortIndex? {
    ports[mac].flatMap { migratingPorts.contains($0) ? nil : $0 }
  }

  mutating func recordClaim(to mac: MACAddress, from location: Location) {
    claims[mac] = Claim(location: location, ageSeconds: claims[mac]?.ageSeconds ?? 0)
  }

  /// Call each second. Returns whether an address was claimed since the last call.
  mutating func tick() -> Bool {
    let wasClaimed: Bool = claims.values.contains { $0.silentSeconds == 0 }
    for (mac, var claim) in claims {
      claim.ageSeconds += 1
      claim.silentSeconds += 1
      claims[mac] = claim.silentSeconds < Self.claimSeconds ? claim : nil
    }
    return wasClaimed
  }

  /// `place` formats a location.
  func problem(place: (Location) -> String) -> String? {
    var lasting: [String] = []
    for (mac, claim) in claims where claim.ageSeconds - claim.silentSeconds >= Self.graceSeconds {
      guard let port: PortIndex = ports[mac] else { continue }
      lasting.append("\(mac) \(place(Location(port))) is also used \(place(claim.location))")
    }
    return lasting.sorted().abridged.map {
      "\($0); this host keeps to its own container, but other hosts may not: give each container "
        + "its own MAC address"
    }
  }
}
