// SPDX-License-Identifier: Apache-2.0

internal import CLinux
package import Inet

/// The state needed to restore an attachment after a restart.
///
/// It is stored as the alias of the host-side veth, so it lives exactly as long as the attachment:
///
///     weft1 if=ethwe mac=02:00:00:00:00:0a ns=4026532345 ip=10.32.0.1/12 path=/run/netns/c1
///
/// Fields appear in this order, separated by single spaces. `ip` is a comma-separated, possibly
/// empty list. In the name and path, control characters, spaces, '%' and non-ASCII bytes are
/// percent-encoded. Only the canonical encoding is accepted.
///
/// Version 2 (`weft2`) appends `iso=1` or `iso=0` for explicit isolation. Version 3 appends a VLAN,
/// such as `vlan=eth1.100`, so that older daemons do not put the container on the overlay.
///
/// Version 4 appends any of `iso=`, `vlan=`, `memif=SOCKET` and `file=1`, in this order. A memif
/// port without a container has `ns=2`, its socket as the path, and an empty `memif=`.
///
/// Version 5 describes a DPDK device. It is version 4 without a container, with `dpdk=1` instead of
/// `memif=` and `/dpdk/NAME` as the path. The device arguments come from the configuration file.
///
/// Version 6 appends `docker=1` for an endpoint of a Docker network with a custom interface name.
///
/// Version 7 describes a guest that a request has attached. It is version 5 with the socket as the
/// path, and appends `vhost=` with the port's options, which may be empty.
package struct AttachmentRecord: Hashable, Sendable {
  /// Why an alias is not a record.
  package enum DecodingError: Error, Hashable, Sendable {
    /// The alias was not written by Weft.
    case foreign
    /// The record has an unsupported version.
    case unknownVersion(String)
    /// The alias has Weft's prefix but is malformed.
    case damaged(reason: String)
  }

  /// The longest alias the kernel keeps, in bytes.
  package static let lengthMax = Int(CLINUX_ALIAS_LENGTH_MAX)

  private static let family = "weft"
  /// The number of fields in each version.
  private static let wordCounts: [Substring: ClosedRange<Int>] = [
    "1": 6...6, "2": 7...7, "3": 7...7, "4": 7...9, "5": 7...9, "6": 7...8, "7": 8...9,
  ]
  /// The placeholder inode of a DPDK device or a memif port without a namespace.
  static let noNamespace: UInt64 = 2

  /// The interface's name inside of the container.
  package internal(set) var containerInterface: String
  package let mac: MACAddress
  /// In the order of assignment.
  package var addresses: [IPv4Prefix]
  /// The inode of the container's network namespace. 0 until the runtime has moved the interface
  /// there, and 1 if the namespace cannot be opened by its path.
  package let namespaceInode: UInt64
  /// The path the namespace was opened by.
  package let namespacePath: String
  /// The explicit isolation setting, or nil for the configured default.
  package let isIsolated: Bool?
  /// The VLAN that the interface is attached to; nil on the overlay.
  package let vlan: VLAN?
  /// The socket name if this is a memif port (see `MemifSocket`).
  package var memif: String?
  package var isDPDK: Bool = false
  /// The options of a vhost-user port that is not in the configuration file.
  package var vhostOptions: String?
  /// Whether the attachment comes from the configuration file rather than an API request.
  package var isConfigured: Bool = false
  /// Whether this is an endpoint of a Docker network, although the interface name does not say so.
  package var isNamedByDocker: Bool = false

  package init(
    containerInterface: String, mac: MACAddress, addresses: [IPv4Prefix], namespaceInode: UInt64,
    namespacePath: String, isIsolated: Bool? = nil, vlan: VLAN? = nil
  ) {
    self.isIsolated = vlan == nil ? isIsolated : nil
    self.vlan = vlan
    self.containerInterface = containerInterface
    self.mac = mac
    self.addresses = addresses
    self.namespaceInode = namespaceInode
    self.namespacePath = namespacePath
  }

  /// Whether the container runtime has yet to move the interface into the container.
  package var isAwaited: Bool { namespaceInode == 0 }

  /// Whether the veth pair carries the traffic. Otherwise it stays down and only holds the record.
  package var isVeth: Bool { memif == nil && !isDPDK }

  /// Whether only a detach ends the addresses, even if the interface loses them. gVisor and
  /// KubeVirt move a container's addresses to a network stack behind the interface.
  ///
  /// The plugins of all runtimes state the isolation, and so does an allocation. A field of its own
  /// would make earlier releases reject the record of every pod after a rollback.
  package var keepsAddresses: Bool { isIsolated != nil }

  /// False for a DPDK device and for a memif port without a container.
  package var hasNamespace: Bool { isVeth || namespaceInode != Self.noNamespace }

  /// A unique container ID: the namespace inode, or a hash of the path if there is no namespace.
  package var container: UInt64 {
    hasNamespace ? namespaceInode : Self.container(ofSocket: namespacePath)
  }

  /// Returns the container ID of a port without a namespace. It cannot collide with a 32-bit inode.
  package static func container(ofSocket path: String) -> UInt64 { path.stableHash >> 2 | 1 << 62 }

  /// Encodes the record as an ASCII alias. Throws if it exceeds the kernel's length limit.
  package func encoded() throws(HostNetworkError) -> String {
    let text = spelling
    guard text.utf8.count <= Self.lengthMax else {
      throw .aliasTooLong(length: text.utf8.count, limit: Self.lengthMax)
    }
    return text
  }

  package init(decoding alias: String) throws(DecodingError) {
    guard alias.hasPrefix(Self.family) else { throw .foreign }
    guard alias.utf8.count <= Self.lengthMax else { throw .damaged(reason: "too long") }
    let words = alias.split(separator: " ", omittingEmptySubsequences: false)
    let version = words[0].dropFirst(Self.family.count)
    guard let first = version.utf8.first, 48...57 ~= first else { throw .foreign }
    guard let wordCount = Self.wordCounts[version] else { throw .unknownVersion(String(version)) }
    guard wordCount ~= words.count else { throw .damaged(reason: "\(words.count) fields") }
    containerInterface = try unescaped(try field(words[1], "if"), "if")
    mac = try value(words[2], "mac") { MACAddress($0) }
    namespaceInode = try value(words[3], "ns") { UInt64($0) }
    addresses = try Self.addresses(try field(words[4], "ip"))
    namespacePath = try unescaped(try field(words[5], "path"), "path")
    // Unknown, duplicate or misordered fields are caught by re-encoding the record.
    func optional(_ name: String) throws(DecodingError) -> String? {
      guard let word = words[6...].first(where: { $0.hasPrefix(name + "=") }) else { return nil }
      return try unescaped(try field(word, name), name)
    }
    let vlan = try optional("vlan").flatMap { VLAN($0) }
    self.vlan = vlan
    isIsolated = vlan == nil ? try optional("iso").map { $0 == "1" } : nil
    memif = try optional("memif").map { [namespacePath] in $0.isEmpty ? namespacePath : $0 }
    isDPDK = try optional("dpdk") != nil
    vhostOptions = isDPDK ? try optional("vhost") : nil
    isConfigured = try optional("file") != nil
    isNamedByDocker = try optional("docker") != nil
    try check(against: alias)
  }

  private var spelling: String {
    var (version, choice) = (1, "")
    if let isIsolated { (version, choice) = (2, " iso=\(isIsolated ? 1 : 0)") }
    if let vlan { (version, choice) = (3, " vlan=\(escaped(vlan.description))") }
    var more = memif.map { " memif=\($0 == namespacePath ? "" : escaped($0))" } ?? ""
    if isDPDK { more = " dpdk=1" }
    if isConfigured { more += " file=1" }
    if !more.isEmpty { (version, choice) = (isDPDK ? 5 : 4, choice + more) }
    if isNamedByDocker { (version, choice) = (6, choice + " docker=1") }
    if let vhostOptions {
      version = 7
      choice += " vhost=\(escaped(vhostOptions))"
    }
    let addresses = addresses.map(\.description).joined(separator: ",")
    return "\(Self.family)\(version) if=\(escaped(containerInterface)) mac=\(mac) "
      + "ns=\(namespaceInode) ip=\(addresses) path=\(escaped(namespacePath))\(choice)"
  }

  private func check(against alias: String) throws(DecodingError) {
    do {
      try checkInterfaceName(containerInterface)
    } catch {
      throw .damaged(reason: "if")
    }
    guard mac.isStation else { throw .damaged(reason: "mac") }
    // Compare bytes: `hasPrefix` treats a slash and a following combining mark as one character.
    guard namespacePath.utf8.first == UInt8(ascii: "/") else { throw .damaged(reason: "path") }
    guard alias.utf8.elementsEqual(spelling.utf8) else { throw .damaged(reason: "spelling") }
  }

  private static func addresses(_ text: Substring) throws(DecodingError) -> [IPv4Prefix] {
    guard !text.isEmpty else { return [] }
    var addresses: [IPv4Prefix] = []
    for word in text.split(separator: ",", omittingEmptySubsequences: false) {
      guard let prefix = IPv4Prefix(String(word)), (try? checkInterfaceAddress(prefix)) != nil
      else { throw .damaged(reason: "ip") }
      addresses.append(prefix)
    }
    return addresses
  }
}

/// Returns the value of a `name=value` field.
private func field(
  _ word: Substring, _ name: String
) throws(AttachmentRecord.DecodingError) -> Substring {
  guard word.hasPrefix(name + "=") else { throw .damaged(reason: name) }
  return word.dropFirst(name.count + 1)
}

private func value<Value>(
  _ word: Substring, _ name: String, _ read: (String) -> Value?
) throws(AttachmentRecord.DecodingError) -> Value {
  guard let value = read(String(try field(word, name))) else { throw .damaged(reason: name) }
  return value
}

private let hexadecimal = Array("0123456789ABCDEF".utf8)

private func escaped(_ text: String) -> String {
  var bytes: [UInt8] = []
  for byte in text.utf8 {
    if 0x21...0x7E ~= byte, byte != UInt8(ascii: "%") {
      bytes.append(byte)
    } else {
      bytes += [UInt8(ascii: "%"), hexadecimal[Int(byte >> 4)], hexadecimal[Int(byte & 15)]]
    }
  }
  return String(decoding: bytes, as: UTF8.self)
}

private func unescaped(
  _ text: Substring, _ name: String
) throws(AttachmentRecord.DecodingError) -> String {
  var bytes: [UInt8] = []
  var rest = text.utf8[...]
  while let byte = rest.popFirst() {
    if byte == UInt8(ascii: "%") {
      guard let high = rest.popFirst().flatMap(hexadecimal.firstIndex(of:)),
        let low = rest.popFirst().flatMap(hexadecimal.firstIndex(of:))
      else { throw .damaged(reason: name) }
      bytes.append(UInt8(high << 4 | low))
    } else {
      bytes.append(byte)
    }
  }
  guard let result = String(validating: bytes, as: UTF8.self) else {
    throw .damaged(reason: name)
  }
  return result
}
