// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc
internal import Inet

/// The sockets of a network namespace, as the tables of /proc/net list them (proc(5)).
///
/// Those tables are there in every kernel, while sock_diag needs modules.
struct ContainerSockets {
  private var connected: [(key: ConnectionKey, ipv6: ExistingConnection.Addresses?)] = []
  /// The protocol's number above the port, of sockets that wait for anybody.
  private var listening: Set<UInt32> = []
  /// From here on the namespace gives ports to clients.
  private var ephemeralPortMin: UInt16 = 32_768

  /// Bytes that are read of one table at most: some 100,000 sockets.
  private static let lengthMax: Int = 16 << 20

  /// Those of the calling thread's namespace; sockets of IPv6 may have connections of IPv4, too.
  static func read() throws(HostNetworkError) -> ContainerSockets {
    var sockets = ContainerSockets()
    let range: String? = try Sysctl("net/ipv4/ip_local_port_range").value()
    if let first = range.flatMap({ UInt16($0.prefix(while: \.isNumber)) }) {
      sockets.ephemeralPortMin = first
    }
    for (name, transport) in [("tcp", UInt8(6)), ("tcp6", 6), ("udp", 17), ("udp6", 17)] {
      let (path, limit): (String, Int) = ("/proc/thread-self/net/\(name)", 4096)
      var text: String = ""
      do {
        let file = try FileDescriptor.open(path, flags: O_RDONLY)
        while text.utf8.count < lengthMax {
          let more: String = try file.read(limit: limit, subject: path)
          if more.isEmpty { break }
          text += more
        }
      } catch .system(let error) where error.errno == ENOENT {
        // A kernel without IPv6.
      }
      sockets.add(text, transport: transport)
    }
    return sockets
  }

  /// Adds the lines of a table.
  private mutating func add(_ table: String, transport: UInt8) {
    for line in table.utf8.split(separator: UInt8(ascii: "\n")) {
      let fields = line.split(separator: UInt8(ascii: " "), maxSplits: 4).map(Substring.init)
      guard fields.count > 3, let state = UInt8(fields[3], radix: 16),
        let local = Self.end(fields[1]), let remote = Self.end(fields[2])
      else { continue }
      if remote.port == 0 {
        guard local.address.bits >> 24 != 127 else { continue }
        listening.insert(UInt32(transport) << 16 | UInt32(local.port))
      } else if state != 6, local.address.bits != 0 {
        // State 6 is TIME-WAIT, in which nothing is sent any more.
        connected.append((ConnectionKey(local: local, remote: remote, transport: transport), nil))
      } else if state != 6, let own = Self.ipv6(fields[1]), let other = Self.ipv6(fields[2]) {
        let key = ConnectionKey(local: local, remote: remote, transport: transport)
        connected.append((key, ExistingConnection.Addresses(local: own, remote: other)))
      }
    }
  }

  /// An address and port in hexadecimal digits, the address in words as they lie in memory; one of
  /// IPv6 counts as 0.0.0.0 unless it is mapped from IPv4 (RFC 4291, section 2.5.5.2).
  private static func end(_ text: Substring) -> SocketAddress? {
    let parts: [Substring] = text.split(separator: ":")
    guard parts.count == 2, let port = UInt16(parts[1], radix: 16),
      let last = UInt32(parts[0].suffix(8), radix: 16)
    else { return nil }
    let head = UInt128(parts[0].dropLast(8), radix: 16)
    let isIPv4: Bool = head == nil || head == UInt128(UInt32(0xFFFF).bigEndian)
    return SocketAddress(IPv4Address(bits: isIPv4 ? UInt32(bigEndian: last) : 0), port: port)
  }

  /// The address of IPv6 in such a text.
  private static func ipv6(_ text: Substring) -> IPv6Address? {
    guard text.count == 37, let words = UInt128(text.prefix(32), radix: 16) else { return nil }
    return IPv6Address(
      number: [96, 64, 32, 0].reduce(0) { (sum: UInt128, shift: Int) in
        sum << 32 | UInt128(UInt32(bigEndian: UInt32(truncatingIfNeeded: words >> shift)))
      })
  }

  /// The connections, with who opened each.
  ///
  /// The kernel does not keep that. A connection was accepted if somebody listens at its port, or,
  /// as a server may have stopped listening, if only the other end's port is one of clients.
  var connections: [ExistingConnection] {
    connected.map { key, ipv6 in
      let isAccepted: Bool =
        listening.contains(UInt32(key.transport) << 16 | UInt32(key.local.port))
        || key.local.port < ephemeralPortMin && key.remote.port >= ephemeralPortMin
      var connection = ExistingConnection(key, isOpenedHere: !isAccepted)
      connection.ipv6 = ipv6
      return connection
    }
  }
}

extension ContainerInterface {
  /// The connections that run in the container; none if it has no namespace.
  func runningConnections() throws(HostNetworkError) -> [ExistingConnection] {
    guard record.hasNamespace else { return [] }
    return try ownNamespace().run { () throws(HostNetworkError) in
      try ContainerSockets.read().connections
    }
  }
}
