// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc
internal import Inet

/// The TCP and UDP sockets of a network namespace.
struct ContainerSockets {
  private var connected: [(key: ConnectionKey, ipv6: ExistingConnection.Addresses?)] = []
  /// Listening sockets, as `protocol << 16 | port`.
  private var listening: Set<UInt32> = []
  /// The local addresses of the listening sockets, including loopback, keyed like `listening`.
  private var listenAddresses: [UInt32: [UnderlayAddress]] = [:]
  private let ephemeralPortMin: UInt16 = ephemeralPorts().lowerBound

  /// The read limit per file in bytes, about 100,000 sockets.
  private static let lengthMax: Int = 16 << 20

  /// Returns the ports that may be ephemeral in the calling thread's namespace.
  static func ephemeralPorts() -> PartialRangeFrom<UInt16> {
    let range: String? = try? Sysctl("net/ipv4/ip_local_port_range").value()
    return (range.flatMap { UInt16($0.prefix(while: \.isNumber)) } ?? 32_768)...
  }

  /// Reads the listening sockets of the calling thread's namespace. With a `port`, the result may
  /// omit the others.
  ///
  /// /proc/net/tcp walks the connection table of the whole machine, which takes milliseconds even
  /// if it is empty. It serves only kernels that lack the modules for sock_diag.
  static func readListeners(
    transports: Set<UInt8>, port: UInt16? = nil
  ) throws(HostNetworkError) -> ContainerSockets {
    do throws(HostNetworkError) {
      var netlink = try NetlinkSocket(family: .socketDiagnostics)
      var sockets = ContainerSockets()
      for transport in transports {
        for local in try netlink.listeners(transport: transport, port: port) {
          sockets.addListener(at: local.address, port: local.port, transport: transport)
        }
      }
      return sockets
    } catch {
      return try read(transports: transports)
    }
  }

  /// Reads all sockets of the calling thread's namespace from /proc/net (proc(5)). IPv6 sockets may
  /// also hold IPv4 connections.
  static func read(transports: Set<UInt8> = [6, 17]) throws(HostNetworkError) -> ContainerSockets {
    var sockets = ContainerSockets()
    for (name, transport) in [("tcp", UInt8(6)), ("tcp6", 6), ("udp", 17), ("udp6", 17)]
    where transports.contains(transport) {
      do {
        let path: String = "/proc/thread-self/net/\(name)"
        sockets.add(try kernelText(at: path, limit: lengthMax), transport: transport)
      } catch .system(let error) where error.errno == ENOENT {
        // A kernel without IPv6.
      }
    }
    return sockets
  }

  /// Parses the contents of one /proc/net file.
  private mutating func add(_ table: String, transport: UInt8) {
    for line in table.utf8.split(separator: UInt8(ascii: "\n")) {
      let fields = line.split(separator: UInt8(ascii: " "), maxSplits: 4).map(Substring.init)
      guard fields.count > 3, let state = UInt8(fields[3], radix: 16),
        let local = Self.end(fields[1]), let remote = Self.end(fields[2])
      else { continue }
      if remote.port == 0 {
        let address: UnderlayAddress =
          Self.ipv6(fields[1]).map { UnderlayAddress($0) } ?? UnderlayAddress(local.address)
        addListener(at: address, port: local.port, transport: transport)
      } else if state != 6, local.address.bits != 0 {
        // State 6 is TIME-WAIT, in which nothing is sent any more.
        connected.append((ConnectionKey(local: local, remote: remote, transport: transport), nil))
      } else if state != 6, let own = Self.ipv6(fields[1]), let other = Self.ipv6(fields[2]) {
        let key = ConnectionKey(local: local, remote: remote, transport: transport)
        connected.append((key, ExistingConnection.Addresses(local: own, remote: other)))
      }
    }
  }

  private mutating func addListener(at address: UnderlayAddress, port: UInt16, transport: UInt8) {
    let key: UInt32 = UInt32(transport) << 16 | UInt32(port)
    listenAddresses[key, default: []].append(address)
    if address.isIPv6 || !address.isLoopback { listening.insert(key) }
  }

  /// Parses a hex address and port, with the address in native-endian words. An IPv6 address yields
  /// 0.0.0.0 unless it is IPv4-mapped (RFC 4291, section 2.5.5.2).
  private static func end(_ text: Substring) -> SocketAddress? {
    let parts: [Substring] = text.split(separator: ":")
    guard parts.count == 2, let port = UInt16(parts[1], radix: 16),
      let last = UInt32(parts[0].suffix(8), radix: 16)
    else { return nil }
    let head = UInt128(parts[0].dropLast(8), radix: 16)
    let isIPv4: Bool = head == nil || head == UInt128(UInt32(0xFFFF).bigEndian)
    return SocketAddress(IPv4Address(bits: isIPv4 ? UInt32(bigEndian: last) : 0), port: port)
  }

  /// Parses the address of an IPv6 address-and-port field.
  private static func ipv6(_ text: Substring) -> IPv6Address? {
    guard text.count == 37, let words = UInt128(text.prefix(32), radix: 16) else { return nil }
    return IPv6Address(
      number: [96, 64, 32, 0].reduce(0) { (sum: UInt128, shift: Int) in
        sum << 32 | UInt128(UInt32(bigEndian: UInt32(truncatingIfNeeded: words >> shift)))
      })
  }

  func listenAddresses(port: UInt16, transport: UInt8) -> [UnderlayAddress] {
    listenAddresses[UInt32(transport) << 16 | UInt32(port)] ?? []
  }

  /// Sorted, and without the ports that are open only at 127.0.0.0/8.
  func listeningPorts(among ports: ClosedRange<UInt16>, transport: UInt8) -> [UInt16] {
    listening.filter { $0 >> 16 == transport }.map { UInt16($0 & 0xFFFF) }.filter { ports ~= $0 }
      .sorted()
  }

  /// Whether a listener may really be a client. The kernel does not tell an unconnected UDP client
  /// from a server at an ephemeral port, such as WireGuard. The ports above the ephemeral ones
  /// count too, since weftd binds some there for lanes and NAT traversal.
  func mayBeClient(port: UInt16, transport: UInt8) -> Bool {
    transport == 17 && port >= ephemeralPortMin
  }

  /// The local ports of all sockets, connected or not.
  var localPorts: Set<UInt16> {
    Set(listenAddresses.keys.map { UInt16($0 & 0xFFFF) } + connected.map(\.key.local.port))
  }

  /// The connections, each with its inferred direction, which the kernel does not record.
  ///
  /// A connection is inbound if its local port has a listener or, as the listener may have closed,
  /// if only the remote port is ephemeral.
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
  /// Returns the container's established connections; empty without a namespace.
  func runningConnections() throws(HostNetworkError) -> [ExistingConnection] {
    guard record.hasNamespace else { return [] }
    return try ownNamespace().run { () throws(HostNetworkError) in
      try ContainerSockets.read().connections
    }
  }
}
