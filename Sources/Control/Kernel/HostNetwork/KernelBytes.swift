// SPDX-License-Identifier: Apache-2.0

// Reads fields by offset from kernel structures whose headers Swift cannot import.
extension ArraySlice<UInt8> {
  /// Reads a native-endian integer of up to 4 bytes. Bytes past the end count as zero.
  func number(at offset: Int, size: Int) -> UInt32 {
    let field = dropFirst(offset).prefix(size)
    return (1.littleEndian == 1 ? Array(field.reversed()) : Array(field))
      .reduce(0) { $0 << 8 | UInt32($1) }
  }

  /// Reads a NUL-terminated string.
  func text(at offset: Int) -> String {
    String(decoding: dropFirst(offset).prefix { $0 != 0 }, as: UTF8.self)
  }
}

extension NetlinkAttribute {
  /// The payload as a network-order integer, as netfilter encodes them.
  var bigEndian: UInt64 { payload.reduce(0) { $0 << 8 | UInt64($1) } }

  /// The nested attributes; none if they are malformed.
  var children: [NetlinkAttribute] { (try? nested(call: "")) ?? [] }
}

extension [NetlinkAttribute] {
  /// The first attribute of a type.
  subscript(type type: Int) -> NetlinkAttribute? { first { $0.type == type } }
}

/// The netfilter netlink header (`nfgenmsg`).
struct NetfilterHeader: NetlinkFamilyHeader {
  /// `AF_INET`, which is `NFPROTO_IPV4`.
  var family: UInt8 = 2
  var version: UInt8 = 0
  /// The `res_id` field, whose meaning depends on the subsystem; always 0 here.
  var resource: UInt16 = 0
}

extension NetfilterHeader {
  init(isIPv6: Bool) { self.init(family: isIPv6 ? 10 : 2) }
}
