// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet

/// A program that has a port.
struct PortOwnerProcess: CustomStringConvertible {
  /// Descriptors that are looked at before the search is given up: the event loop waits for it.
  private static let descriptorsMax = 50_000

  let name: String
  let process: String

  /// The program and its process.
  var description: String { "\(name) (process \(process))" }

  /// Finds who has a port in the network namespace of the calling thread.
  ///
  /// Nil if nobody has it any more, or if it is a process that we may not look into.
  static func find(_ address: SocketAddress, _ transport: DNSTransport) -> PortOwnerProcess? {
    let inodes = Set(
      [transport.rawValue, transport.rawValue + "6"].flatMap { name in
        sockets(readFile("/proc/thread-self/net/\(name)", limit: 1 << 20) ?? [], at: address)
      })
    guard !inodes.isEmpty else { return nil }
    let links = Set(inodes.map { "socket:[\($0)]" })
    var count = 0
    for process in directory("/proc") where process.first?.isNumber == true {
      for descriptor in directory("/proc/\(process)/fd") {
        count += 1
        guard count < descriptorsMax else { return nil }
        guard let link = linkTarget("/proc/\(process)/fd/\(descriptor)"), links.contains(link)
        else { continue }
        let name = readFile("/proc/\(process)/comm", limit: 64) ?? []
        return PortOwnerProcess(
          name: String(decoding: name.prefix { $0 != 10 }, as: UTF8.self), process: process)
      }
    }
    return nil
  }

  /// The inodes of sockets in the way of an address, in a list as /proc/net has it.
  static func sockets(_ list: [UInt8], at address: SocketAddress) -> [Substring] {
    String(decoding: list, as: UTF8.self).split(separator: "\n").dropFirst().compactMap { line in
      // Number, own address, other address, state and so on; the inode is the tenth.
      let fields = line.split(separator: " ", omittingEmptySubsequences: true)
      guard fields.count > 9 else { return nil }
      let local = fields[1].split(separator: ":")
      guard local.count == 2, UInt16(local[1], radix: 16) == address.port else { return nil }
      let isAny = local[0].allSatisfy { $0 == "0" }
      // The last word is the address, or that of an IPv4 address in one of IPv6.
      let isSame = UInt32(local[0].suffix(8), radix: 16)?.byteSwapped == address.address.bits
      return isAny || isSame || address.address.bits == 0 ? fields[9] : nil
    }
  }
}
