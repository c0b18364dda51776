// SPDX-License-Identifier: Apache-2.0

internal import Nftables
internal import Posix
internal import Waiting

/// Writes a `DNSFallback` in the creating thread's network namespace.
final class KernelDNSFallback: DNSFallbackHost {
  private var socket: NetlinkSocket
  private var keeper = NftablesKeeper()
  private let disk = BoundedCaller(milliseconds: 500)
  /// The last contents by path, which stay in effect while the disk stalls.
  private var resolverFiles: [String: [UInt8]] = [:]

  init() throws(HostNetworkError) { socket = try NetlinkSocket(family: .netfilter) }

  func resolverFile(at path: String) -> [UInt8]? {
    let contents: [UInt8]?? = disk.call { try? Files.read(path, limit: 1 << 16) }
    if let contents { resolverFiles[path] = contents }
    return resolverFiles[path]
  }

  func hasTable() throws(HostNetworkError) -> Bool { try socket.hasTable(DNSFallback.table) }

  func install(_ fallback: DNSFallback?) throws(HostNetworkError) {
    try keeper.keep(fallback?.contents ?? NFTContents(), in: DNSFallback.table, &socket)
  }

  func repair() throws(HostNetworkError) { try keeper.repair(&socket) }
}

extension KernelHost {
  package func dnsFallback() throws(HostNetworkError) -> any DNSFallbackHost {
    try KernelDNSFallback()
  }
}
