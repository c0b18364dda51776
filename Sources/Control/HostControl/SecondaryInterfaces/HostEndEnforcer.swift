// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork

/// Keeps the host's tables for secondary interfaces equal to a `HostEndFirewall`.
struct HostEndEnforcer {
  private let host: any HostNetworking
  /// Stays open, because closing a connection after a change waits for an RCU grace period.
  private var connection: (any HostEndNetfilter)?
  private var wanted: HostEndFirewall?
  private(set) var error: HostNetworkError?

  init(_ host: any HostNetworking) { self.host = host }

  /// Returns the namespaces in which the previous daemon left a table. Call before `enforce`.
  mutating func inheritedNamespaces() -> [NamespaceReference] {
    (try? connect().filteredNamespaces()) ?? []
  }

  mutating func enforce(_ firewall: HostEndFirewall) {
    let new: HostEndFirewall = firewall.isEmpty ? HostEndFirewall() : firewall
    guard new != wanted else { return }
    // A host without restricted containers needs no nftables.
    let isOptional: Bool = new.isEmpty && wanted == nil
    wanted = new
    install(new)
    if isOptional { error = nil }
  }

  /// Retries after an error, and restores tables that another program has flushed.
  mutating func audit() {
    guard let wanted else { return }
    if error != nil || !wanted.isEmpty && (try? connection?.isIntact()) != true { install(wanted) }
  }

  private mutating func install(_ firewall: HostEndFirewall) {
    do {
      try connect().install(firewall)
      error = nil
    } catch {
      (self.error, connection) = (error, nil)
    }
  }

  private mutating func connect() throws(HostNetworkError) -> any HostEndNetfilter {
    if let connection { return connection }
    let new: any HostEndNetfilter = try host.hostEndNetfilter()
    connection = new
    return new
  }
}
