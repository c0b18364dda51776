// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import HostNetwork
internal import Inet
internal import Mesh

/// The host's addresses on the underlay, and whether the interface still waits for them.
struct UnderlayAddresses {
  var prefixes: [UnderlayPrefix] = []
  /// The loopback's addresses that are routed over the interface.
  var routed: [UnderlayAddress] = []
  /// Whether the interface has had no address since startup, as during boot.
  private(set) var areAwaited: Bool = false
  /// Whether the container MTU was derived before the interface had a routable address.
  private var lackedRoutable: Bool = false

  var own: [UnderlayAddress] { prefixes.map(\.address) }

  /// The addresses at which other hosts should reach this one.
  var advertised: [UnderlayAddress] {
    let replaced: [AddressFamily] = routed.map(\.family)
    return routed + own.filter { !replaced.contains($0.family) }
  }

  private var lacksRoutable: Bool { own.allSatisfy(\.isAuxiliary) }

  /// Returns nil if the interface has addresses of both families, or none.
  func onlyFamily(_ settings: UnderlaySettings) -> AddressFamily? {
    let routable: [UnderlayAddress] = own.filter { !$0.isAuxiliary }
    let usesAll: Bool = routable.isEmpty || settings.namesAuxiliaryAddress
    let families: Set<AddressFamily> = Set((usesAll ? own : routable).map(\.family))
    return families.count == 1 ? families.first : nil
  }

  /// Notes what the interface lacks at startup.
  mutating func recordStart(hasInterface: Bool) {
    areAwaited = hasInterface && prefixes.isEmpty
    lackedRoutable = lacksRoutable
  }

  /// Returns true once for the first address, and once for the first routable address.
  mutating func takeArrival() -> Bool {
    guard !prefixes.isEmpty, areAwaited || lackedRoutable && !lacksRoutable else { return false }
    areAwaited = false
    lackedRoutable = lacksRoutable
    return true
  }
}
