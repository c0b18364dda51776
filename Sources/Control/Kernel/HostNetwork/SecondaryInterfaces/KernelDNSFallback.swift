// SPDX-License-Identifier: Apache-2.0

internal import Nftables
internal import Posix
internal import Waiting

/// Writes a `DNSFallback` in the creating thread's network namespace.
final class KernelDNSFallback: DNSFallbackHost {
  private var socket: NetlinkSocket
  /// Nil if the table is absent or its contents are unknown.
  private var installed: DNSFallback?
  private var ruleCount: Int = 0
  /// The nftables generation at which the table was last found intact, if any.
  private var verifiedGeneration: UInt64?
  private let disk = BoundedCaller(milliseconds: 500)
  /// The last contents by path, which stay in effect while the disk stalls.
  private var resolverFiles: [String: [UInt8]] = [:]

  init() throws(HostNetworkError) { socket = try NetlinkSocket(family: .netfilter) }

  func resolverFile(at path: String) -> [UInt8]? {
    let contents: [UInt8]?? = disk.call { try? Files.read(path, limit: 1 << 16) }
    if let contents { resolverFiles[path] = contents }
    return resolverFiles[path]
  }

  func hasTable() throws(HostNetworkError) -> Bool { try count(of: .table) > 0 }

  func install(_ fallback: DNSFallback?) throws(HostNetworkError) {
    let changes: [NFTCommand]? = installed.take().flatMap { fallback?.changes(since: $0) }
    // A change fails if somebody has removed the table.
    if changes.flatMap({ try? socket.commit($0, to: DNSFallback.table) }) == nil {
      let removal: [NFTCommand] = try hasTable() ? [.deleteTable] : []
      try socket.commit(removal + (fallback?.commands ?? []), to: DNSFallback.table)
    }
    ruleCount = fallback?.chains.reduce(0) { $0 + $1.rules.count } ?? 0
    installed = fallback
  }

  func isIntact() throws(HostNetworkError) -> Bool {
    let generation: UInt64? = try socket.nftablesGeneration()
    guard try generation == verifiedGeneration ? true : count(of: .rule) == ruleCount else {
      installed = nil
      return false
    }
    verifiedGeneration = generation
    return true
  }

  private func count(of kind: NftablesQuery.Kind) throws(HostNetworkError) -> Int {
    try socket.dump(NftablesQuery(kind: kind, table: DNSFallback.table)) { $0.table }.count
  }
}

extension KernelHost {
  package func dnsFallback() throws(HostNetworkError) -> any DNSFallbackHost {
    try KernelDNSFallback()
  }
}
