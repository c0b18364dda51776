// SPDX-License-Identifier: Apache-2.0

// Fields of the kernel's structures whose headers Swift does not import, read by their offsets.
extension ArraySlice<UInt8> {
  /// A number of up to 4 bytes in the machine's order; what lies beyond the end counts as zero.
  func number(at offset: Int, size: Int) -> UInt32 {
    let field = dropFirst(offset).prefix(size)
    return (1.littleEndian == 1 ? Array(field.reversed()) : Array(field))
      .reduce(0) { $0 << 8 | UInt32($1) }
  }

  /// The text from an offset up to its terminator.
  func text(at offset: Int) -> String {
    String(decoding: dropFirst(offset).prefix { $0 != 0 }, as: UTF8.self)
  }
}

extension NetlinkAttribute {
  /// The value as a number in network order, as netfilter writes them.
  var bigEndian: UInt64 { payload.reduce(0) { $0 << 8 | UInt64($1) } }

  /// The nested attributes; none if they are malformed.
  var children: [NetlinkAttribute] { (try? nested(call: "")) ?? [] }
}

extension [NetlinkAttribute] {
  /// The first one of a type.
  subscript(type type: Int) -> NetlinkAttribute? { first { $0.type == type } }
}

/// What each message of netfilter begins with (`nfgenmsg`).
struct NetfilterHeader: NetlinkHeader {
  /// `AF_INET`, which is `NFPROTO_IPV4`.
  var family: UInt8 = 2
  var version: UInt8 = 0
  var resource: UInt16 = 0
}

extension NetfilterHeader {
  /// For one version of IP.
  init(isIPv6: Bool) { self.init(family: isIPv6 ? 10 : 2) }
}
