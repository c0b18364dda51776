// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import CMnl
package import Inet

/// One netlink message received from the kernel.
///
/// The input is untrusted: libmnl and its shims check all lengths, out-of-bounds reads return nil,
/// and the bytes are an immutable copy.
@safe
package struct NetlinkReply: Sendable {
  /// An `RTM_…` or `NLMSG_…` value.
  package let type: UInt16
  /// A combination of `NLM_F_…` values.
  package let flags: UInt16
  /// The sequence number of the corresponding request.
  package let sequence: UInt32
  /// The bytes after `nlmsghdr`.
  package let payload: ArraySlice<UInt8>

  /// Splits a datagram into messages. Throws on trailing bytes.
  package static func parse(
    _ datagram: [UInt8], call: String
  ) throws(HostNetworkError) -> [NetlinkReply] {
    var replies: [NetlinkReply] = []
    var offset = 0
    var found = cmnl_message()
    while offset < datagram.count {
      let isWhole = unsafe datagram.withUnsafeBytes { buffer in
        unsafe cmnl_message_at(buffer.baseAddress, buffer.count, offset, &found)
      }
      guard isWhole, let payload = cut(datagram[...], found.payload_offset, found.payload_length)
      else { throw .malformedReply(call: call, reason: "no whole message at byte \(offset)") }
      replies.append(
        NetlinkReply(
          type: found.type, flags: found.flags, sequence: found.sequence, payload: payload))
      offset = found.next_offset
    }
    return replies
  }

  /// Returns the family header, or nil if the payload is too short.
  package func header<Header: NetlinkFamilyHeader>(_: Header.Type) -> Header? {
    guard payload.count >= MemoryLayout<Header>.size else { return nil }
    var header = Header()
    unsafe payload.withUnsafeBytes { source in
      unsafe withUnsafeMutableBytes(of: &header) { target in
        unsafe target.copyMemory(from: UnsafeRawBufferPointer(rebasing: source[..<target.count]))
      }
    }
    return header
  }

  /// Parses the attributes that follow the family header.
  package func attributes<Header: NetlinkFamilyHeader>(
    after _: Header.Type, call: String
  ) throws(HostNetworkError) -> [NetlinkAttribute] {
    // Headers are padded to four bytes, as everything in netlink is.
    let start = (MemoryLayout<Header>.size + 3) & ~3
    return try NetlinkAttribute.parse(payload.dropFirst(start), call: call)
  }
}

/// A netlink type-length-value attribute.
@safe
package struct NetlinkAttribute: Sendable {
  /// The type without its flags for nesting and byte order.
  package let type: Int
  package let payload: ArraySlice<UInt8>

  /// Parses a list of attributes. Up to three trailing bytes are accepted as padding.
  package static func parse(
    _ bytes: ArraySlice<UInt8>, call: String
  ) throws(HostNetworkError) -> [NetlinkAttribute] {
    var attributes: [NetlinkAttribute] = []
    var offset = 0
    var found = cmnl_attribute()
    while bytes.count - offset >= 4 {
      let isWhole = unsafe bytes.withUnsafeBytes { buffer in
        unsafe cmnl_attribute_at(buffer.baseAddress, buffer.count, offset, &found)
      }
      guard isWhole, let payload = cut(bytes, found.payload_offset, found.payload_length)
      else { throw .malformedReply(call: call, reason: "no whole attribute at byte \(offset)") }
      attributes.append(NetlinkAttribute(type: Int(found.type), payload: payload))
      offset = found.next_offset
    }
    return attributes
  }

  package func nested(call: String) throws(HostNetworkError) -> [NetlinkAttribute] {
    try Self.parse(payload, call: call)
  }

  /// The value if it is exactly 8 bits wide.
  package var uint8: UInt8? { payload.count == 1 ? payload.first : nil }

  /// The native-endian value, if it is exactly 32 bits wide.
  package var uint32: UInt32? {
    guard payload.count == 4 else { return nil }
    return unsafe payload.withUnsafeBytes { unsafe $0.loadUnaligned(as: UInt32.self) }
  }

  /// The value if it is exactly 32 bits wide, as a signed number.
  package var int32: Int32? { uint32.map { Int32(bitPattern: $0) } }

  /// The value as an ifindex, or nil unless it is positive.
  package var interfaceIndex: InterfaceIndex? {
    int32.flatMap { $0 > 0 ? InterfaceIndex(rawValue: $0) : nil }
  }

  /// The value if it has the size of an IPv4 address.
  package var address: IPv4Address? { uint32.map { IPv4Address(bits: UInt32(bigEndian: $0)) } }

  /// The value if it has the size of a MAC address.
  package var mac: MACAddress? {
    guard payload.count == 6 else { return nil }
    return MACAddress(bits: payload.reduce(0) { $0 << 8 | UInt64($1) })
  }

  /// The payload up to the first NUL, with invalid UTF-8 replaced.
  package var text: String { payload.text(at: 0) }
}

/// Returns a subrange by relative offset, or nil if it is out of bounds.
private func cut(_ bytes: ArraySlice<UInt8>, _ offset: Int, _ length: Int) -> ArraySlice<UInt8>? {
  guard offset >= 0, length >= 0, length <= bytes.count, offset <= bytes.count - length
  else { return nil }
  let start = bytes.startIndex + offset
  return bytes[start..<start + length]
}
