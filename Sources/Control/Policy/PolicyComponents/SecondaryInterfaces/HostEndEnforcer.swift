// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Inet
internal import Logging

/// Keeps the host's tables for secondary interfaces equal to a `HostEndFirewall`.
struct HostEndEnforcer {
  /// A kernel may lack a module for good. Each attempt then runs modprobe, rewrites the other table
  /// and blocks the control plane for an RCU grace period.
  private static let retrySecondsMax: Int = 16

  private let host: any HostNetworking
  private let logger: Logger
  /// The netfilter socket. Stays open: closing it after a change waits for an RCU grace period.
  private var connection: (any HostEndNetfilter)?
  private var wanted: HostEndFirewall?
  private(set) var error: HostNetworkError?
  /// Whether adding resolved addresses failed, so that the next `enforce` must rewrite the tables.
  private(set) var lacksAddresses: Bool = false
  private var failingSeconds: Int = 0
  /// Whether any container has been restricted. Until then, the host needs no nftables.
  private var needsTables: Bool = false

  init(_ host: any HostNetworking, _ logger: Logger) { (self.host, self.logger) = (host, logger) }

  /// Returns the namespaces in which the previous daemon left a table. Call before `enforce`.
  mutating func inheritedNamespaces() -> [NamespaceReference] {
    (try? connect().filteredNamespaces()) ?? []
  }

  mutating func enforce(_ firewall: HostEndFirewall) {
    let new: HostEndFirewall = firewall.isEmpty ? HostEndFirewall() : firewall
    guard new != wanted || lacksAddresses else { return }
    if new.containers.contains(where: { !$0.firewall.isEmpty }) { needsTables = true }
    (wanted, lacksAddresses) = (new, false)
    install(new)
  }

  /// `set` must already contain the addresses.
  mutating func add(_ addresses: Set<UnderlayAddress>, to set: ResolvedAddressSet) {
    do { try connection?.add(addresses, to: set) } catch { lacksAddresses = true }
  }

  func packetLog() throws(HostNetworkError) -> PacketLog {
    try connection?.packetLog() ?? PacketLog()
  }

  func isolatedPorts() throws(HostNetworkError) -> Set<IsolatedPorts> {
    try connection?.isolatedPorts() ?? []
  }

  /// Retries with exponential backoff, and restores changed tables. Call once per second.
  mutating func audit() {
    guard let wanted else { return }
    guard error != nil else {
      do { try connection?.repair() } catch { install(wanted) }
      return
    }
    failingSeconds += 1
    if failingSeconds.nonzeroBitCount == 1 || failingSeconds.isMultiple(of: Self.retrySecondsMax) {
      install(wanted)
    }
  }

  private mutating func install(_ firewall: HostEndFirewall) {
    do {
      try connect().install(firewall)
      (error, failingSeconds) = (nil, 0)
    } catch {
      self.error = needsTables ? error : nil
      connection = nil
      guard firewall.logsPassedPackets else { return }
      // The log may need a kernel module that the restrictions do not need.
      logger.warning(
        "flows and trials leave out the connections on the host's bridges and published ports",
        metadata: ["problem": "\(error)"])
      var withoutLog: HostEndFirewall = firewall
      withoutLog.logsPassedPackets = false
      install(withoutLog)
    }
  }

  mutating func connect() throws(HostNetworkError) -> any HostEndNetfilter {
    if let connection { return connection }
    let new: any HostEndNetfilter = try host.hostEndNetfilter()
    connection = new
    return new
  }
}
