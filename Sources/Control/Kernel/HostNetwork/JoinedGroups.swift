// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Inet

/// Reads the multicast groups that an interface has joined from /proc/net.
enum JoinedGroups {
  private static let lengthMax: Int = 1 << 20

  /// Reads the calling thread's namespace. `UnderlayAddress.any` stands for a multicast router,
  /// which the interface's flags show only from Linux 6.1.
  static func read(of index: InterfaceIndex) throws(HostNetworkError) -> Set<UnderlayAddress> {
    func table(_ name: String) throws(HostNetworkError) -> String {
      do { return try kernelText(at: "/proc/thread-self/net/\(name)", limit: lengthMax) } catch {
        // A kernel without multicast or IPv6.
        guard case .system(let failure) = error, failure.errno == ENOENT else { throw error }
        return ""
      }
    }
    var groups = parse(igmp: try table("igmp"), igmp6: try table("igmp6"), of: index)
    for name in ["ip_mr_vif", "ip6_mr_vif"] where try table(name).split(separator: "\n").count > 1 {
      groups.insert(.any)
    }
    return groups
  }

  static func parse(igmp: String, igmp6: String, of index: InterfaceIndex) -> Set<UnderlayAddress> {
    var groups: Set<UnderlayAddress> = []
    var isOwn: Bool = false
    // An interface's line is followed by indented lines with its groups, in network byte order.
    for line in igmp.split(separator: "\n") {
      let first: Substring = line.split(whereSeparator: \.isWhitespace).first ?? ""
      if line.first != "\t" {
        isOwn = Int32(first) == index.rawValue
      } else if isOwn, let bits = UInt32(first, radix: 16) {
        groups.insert(UnderlayAddress(IPv4Address(bits: UInt32(bigEndian: bits))))
      }
    }
    for fields in igmp6.split(separator: "\n").map({ $0.split(separator: " ") })
    where fields.count > 2 && Int32(fields[0]) == index.rawValue {
      guard let number = UInt128(fields[2], radix: 16) else { continue }
      groups.insert(UnderlayAddress(IPv6Address(number: number)))
    }
    return groups
  }
}

extension ContainerInterface {
  /// Empty unless the container has a veth pair.
  func joinedGroups() throws(HostNetworkError) -> Set<UnderlayAddress> {
    guard record.isVeth, record.hasNamespace, let index: InterfaceIndex = peer?.index else {
      return []
    }
    return try ownNamespace().run { () throws(HostNetworkError) in try JoinedGroups.read(of: index)
    }
  }
}
