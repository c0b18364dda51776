// SPDX-License-Identifier: Apache-2.0

internal import CLinux
package import Inet

/// What is to be known of an attached container after a restart, kept by the kernel.
///
/// It is the alias of the host's end of the pair, so it lives exactly as long as the attachment:
///
///     weft1 if=ethwe mac=02:00:00:00:00:0a ns=4026532345 ip=10.32.0.1/12 path=/run/netns/c1
///
/// Fields are separated by single spaces and come in this order; addresses are joined by commas and
/// may be none; in the name and the path, control characters, spaces, '%' and what is not ASCII
/// are written as `%` and two hexadecimal digits. An alias has one spelling: what would be written
/// otherwise is not read.
///
/// Where isolation was chosen it is version 2, `weft2`, and ends with `iso=1` or `iso=0`. On a
/// VLAN it is version 3 and ends like `vlan=eth1.100`, so no earlier program takes it for a member
/// of the overlay.
///
/// Version 4 is for what those cannot say. Behind the path it has those that apply of `iso=`,
/// `vlan=`, `memif=SOCKET` and `file=1`, in this order. A memif port without a container has
/// `ns=2`, its socket as the path, and nothing behind `memif=`.
///
/// Version 5 is of a device of DPDK: as version 4 without a container, with `dpdk=1` in the place
/// of `memif=`. Its path is `/dpdk/` and its name; its arguments are the configuration file's.
package struct AttachmentRecord: Hashable, Sendable {
  /// Why an alias is not a record.
  package enum DecodingError: Error, Hashable, Sendable {
    /// It is somebody else's text.
    case foreign
    /// It is a record of another version of this program.
    case unknownVersion(String)
    /// It begins as a record does and is none.
    case damaged(reason: String)
  }

  /// The longest alias the kernel keeps, in bytes.
  package static let lengthMax = Int(CLINUX_ALIAS_LENGTH_MAX)

  private static let family = "weft"
  /// The number of words in each version.
  private static let wordCounts: [Substring: ClosedRange<Int>] = [
    "1": 6...6, "2": 7...7, "3": 7...7, "4": 7...9, "5": 7...9,
  ]
  /// Stands for the inode of a memif port that is in no namespace, and of a device of DPDK.
  static let noNamespace: UInt64 = 2

  /// The interface's name inside of the container.
  package internal(set) var containerInterface: String
  /// Its hardware address.
  package let mac: MACAddress
  /// Its addresses, in the order they were given.
  package var addresses: [IPv4Prefix]
  /// The inode of the container's network namespace; 0 as long as somebody else is to move the
  /// interface there, and 1 if it is there and its path does not lead to it.
  package let namespaceInode: UInt64
  /// The path the namespace was opened by.
  package let namespacePath: String
  /// Whether it is to be isolated; nil leaves that to the configuration.
  package let isIsolated: Bool?
  /// Its VLAN; nil on the overlay.
  package let vlan: VLAN?
  /// The socket of a memif port (`MemifSocket`); nil if frames pass the pair itself.
  package var memif: String?
  /// Whether it is a device of DPDK.
  package var isDPDK: Bool = false
  /// Whether the configuration file asks for it, and not a request.
  package var isConfigured: Bool = false

  /// Describes an attachment.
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

  /// Whether the interface is still to be moved into its container, by somebody else.
  package var isAwaited: Bool { namespaceInode == 0 }

  /// Whether frames pass the pair itself; otherwise that stays down, and only holds the record.
  package var isVeth: Bool { memif == nil && !isDPDK }

  /// False for a memif port that is only a socket's file, and for a device of DPDK.
  package var hasNamespace: Bool { isVeth || namespaceInode != Self.noNamespace }

  /// What tells its container from all others: the inode of its namespace, if it has one.
  package var container: UInt64 {
    hasNamespace ? namespaceInode : Self.container(ofSocket: namespacePath)
  }

  /// The same for a port without a namespace; inodes of namespaces have 32 bits.
  package static func container(ofSocket path: String) -> UInt64 { path.stableHash >> 2 | 1 << 62 }

  /// The alias, which is ASCII; throws if the kernel could not keep it.
  package func encoded() throws(HostNetworkError) -> String {
    let text = spelling
    guard text.utf8.count <= Self.lengthMax else {
      throw .aliasTooLong(length: text.utf8.count, limit: Self.lengthMax)
    }
    return text
  }

  /// Reads an alias.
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
    // What is unknown, twice or out of order is found by spelling the record again.
    func optional(_ name: String) throws(DecodingError) -> String? {
      guard let word = words[6...].first(where: { $0.hasPrefix(name + "=") }) else { return nil }
      return try unescaped(try field(word, name), name)
    }
    let vlan = try optional("vlan").flatMap { VLAN($0) }
    self.vlan = vlan
    isIsolated = vlan == nil ? try optional("iso").map { $0 == "1" } : nil
    memif = try optional("memif").map { [namespacePath] in $0.isEmpty ? namespacePath : $0 }
    isDPDK = try optional("dpdk") != nil
    isConfigured = try optional("file") != nil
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
    // As bytes: a slash and a combining mark after it are one character to `hasPrefix`.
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

/// The text behind `name=`.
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
