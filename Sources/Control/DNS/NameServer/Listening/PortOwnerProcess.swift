// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet
internal import Posix

/// The process that has bound a port, for "address in use" errors.
struct PortOwnerProcess: CustomStringConvertible {
  /// The limit on descriptors scanned, as the search blocks the event loop.
  private static let descriptorsMax = 50_000

  let name: String
  /// The PID in decimal.
  let process: String

  var description: String { "\(name) (process \(process))" }

  /// Finds the owner of a port in the calling thread's network namespace. Returns nil if there is
  /// none or access is denied.
  static func find(_ address: SocketAddress, _ transport: DNSTransport) -> PortOwnerProcess? {
    let inodes = Set(
      [transport.rawValue, transport.rawValue + "6"].flatMap { name in
        sockets(
          (try? Files.read("/proc/thread-self/net/\(name)", limit: 1 << 20)) ?? [], at: address)
      })
    guard !inodes.isEmpty else { return nil }
    let links = Set(inodes.map { "socket:[\($0)]" })
    var count = 0
    for process in Files.entries(of: "/proc") where process.first?.isNumber == true {
      for descriptor in Files.entries(of: "/proc/\(process)/fd") {
        count += 1
        guard count < descriptorsMax else { return nil }
        guard let link = Files.linkTarget(of: "/proc/\(process)/fd/\(descriptor)"),
          links.contains(link)
        else { continue }
        let name = (try? Files.read("/proc/\(process)/comm", limit: 64)) ?? []
        return PortOwnerProcess(
          name: String(decoding: name.prefix { $0 != 10 }, as: UTF8.self), process: process)
      }
    }
    return nil
  }

  /// Returns the inodes of the sockets in a /proc/net table that conflict with `address`.
  static func sockets(_ list: [UInt8], at address: SocketAddress) -> [Substring] {
    String(decoding: list, as: UTF8.self).split(separator: "\n").dropFirst().compactMap { line in
      // Columns: slot, local address, remote address, state, ...; the inode is the tenth.
      let fields = line.split(separator: " ", omittingEmptySubsequences: true)
      guard fields.count > 9 else { return nil }
      let local = fields[1].split(separator: ":")
      guard local.count == 2, UInt16(local[1], radix: 16) == address.port else { return nil }
      let isAny = local[0].allSatisfy { $0 == "0" }
      // The last 32 bits hold the IPv4 or IPv4-mapped address.
      let isSame = UInt32(local[0].suffix(8), radix: 16)?.byteSwapped == address.address.bits
      return isAny || isSame || address.address.bits == 0 ? fields[9] : nil
    }
  }
}
