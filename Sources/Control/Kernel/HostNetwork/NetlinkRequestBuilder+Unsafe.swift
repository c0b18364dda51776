// SPDX-License-Identifier: Apache-2.0

package import CLinux
internal import CMnl
package import Inet

/// A family-specific header that follows `nlmsghdr`. It must contain only integers, so that any bit
/// pattern is valid, and `init()` must zero it.
package protocol NetlinkFamilyHeader {
  init()
}

extension ifinfomsg: NetlinkFamilyHeader {}
extension ifaddrmsg: NetlinkFamilyHeader {}
extension rtmsg: NetlinkFamilyHeader {}
extension rtgenmsg: NetlinkFamilyHeader {}
extension ndmsg: NetlinkFamilyHeader {}
extension nlmsgerr: NetlinkFamilyHeader {}

/// A netlink request builder.
///
/// libmnl writes into a fixed-size array and is given its size, so it never writes out of bounds.
/// Data that does not fit is omitted and sets `isOverflowing`, and the socket refuses to send such
/// a message.
@safe
package struct NetlinkRequestBuilder: Sendable {
  /// The buffer size in bytes. The largest requests used here are below 1 KiB.
  private static let capacity = 4096

  private var storage: [UInt8]
  /// Whether any appended data exceeded the capacity.
  package private(set) var isOverflowing = false

  /// Starts a message with a type (`RTM_…`), flags (`NLM_F_…`) and a family header.
  package init(type: Int, flags: Int32 = 0, header: some NetlinkFamilyHeader) {
    storage = [UInt8](repeating: 0, count: Self.capacity)
    withHeader { message in
      unsafe message.pointee.nlmsg_type = UInt16(type)
      unsafe message.pointee.nlmsg_flags = UInt16(flags)
    }
    append(header)
  }

  package var type: UInt16 {
    mutating get { withHeader { unsafe $0.pointee.nlmsg_type } }
  }

  /// The bytes written so far, in the kernel's layout.
  package var bytes: ArraySlice<UInt8> {
    mutating get {
      let length = withHeader { unsafe Int($0.pointee.nlmsg_len) }
      return storage[0..<min(length, storage.count)]
    }
  }

  /// Adds flags and sets the sequence number before sending.
  package mutating func prepare(flags: Int32, sequence: UInt32) {
    withHeader { message in
      unsafe message.pointee.nlmsg_flags |= UInt16(flags)
      unsafe message.pointee.nlmsg_seq = sequence
    }
  }

  /// Appends a fixed header, such as the one that starts some nested attributes.
  package mutating func append(_ header: some NetlinkFamilyHeader) {
    unsafe withUnsafeBytes(of: header) { source in
      let room = storage.count
      let fits = withHeader { message in
        let length = unsafe Int(message.pointee.nlmsg_len)
        guard length + source.count + 4 <= room,
          let target = unsafe mnl_nlmsg_put_extra_header(message, source.count),
          let base = source.baseAddress
        else { return false }
        unsafe target.copyMemory(from: base, byteCount: source.count)
        return true
      }
      if !fits { isOverflowing = true }
    }
  }

  /// Appends an attribute of raw bytes.
  package mutating func append(_ type: Int, bytes: [UInt8]) {
    let room = storage.count
    let fits = withHeader { message in
      unsafe bytes.withUnsafeBytes { source in
        unsafe mnl_attr_put_check(message, room, UInt16(type), source.count, source.baseAddress)
      }
    }
    if !fits { isOverflowing = true }
  }

  /// Appends a nested attribute whose contents `body` writes.
  package mutating func nest(_ type: Int, _ body: (inout NetlinkRequestBuilder) -> Void) {
    let start = bytes.count
    append(type | Int(NLA_F_NESTED), bytes: [])
    body(&self)
    guard !isOverflowing else { return }
    withHeader { message in
      let attribute = unsafe UnsafeMutableRawPointer(message).advanced(by: start)
      unsafe mnl_attr_nest_end(message, attribute.assumingMemoryBound(to: nlattr.self))
    }
  }

  /// Calls `body` with a pointer to the message header, initialising its length on first use.
  @safe
  private mutating func withHeader<Result>(
    _ body: (UnsafeMutablePointer<nlmsghdr>) -> Result
  ) -> Result {
    unsafe storage.withUnsafeMutableBytes { buffer in
      let header = unsafe buffer.assumingMemoryBound(to: nlmsghdr.self)
      // The array is never empty: its capacity is a constant.
      if unsafe header[0].nlmsg_len == 0 { unsafe header[0].nlmsg_len = 16 }
      guard let base = header.baseAddress else { preconditionFailure("a message has storage") }
      return unsafe body(base)
    }
  }
}

extension NetlinkRequestBuilder {
  package mutating func append(_ type: Int, _ value: UInt8) {
    append(type, bytes: [value])
  }

  package mutating func append(_ type: Int, _ value: UInt16) {
    append(type, bytes: nativeBytes(value))
  }

  package mutating func append(_ type: Int, _ value: UInt32) {
    append(type, bytes: nativeBytes(value))
  }

  mutating func append(_ type: Int, _ interface: InterfaceIndex) {
    append(type, bytes: nativeBytes(interface.rawValue))
  }

  /// Appends a NUL-terminated string attribute.
  package mutating func append(_ type: Int, name: String) {
    append(type, bytes: Array(name.utf8) + [0])
  }

  /// Appends a string attribute without a terminator.
  package mutating func append(_ type: Int, text: String) {
    append(type, bytes: Array(text.utf8))
  }

  /// Appends an address in network order.
  package mutating func append(_ type: Int, _ address: IPv4Address) {
    append(type, bytes: nativeBytes(address.bits.bigEndian))
  }

  package mutating func append(_ type: Int, _ address: MACAddress) {
    append(type, bytes: Array(nativeBytes(address.bits.bigEndian).dropFirst(2)))
  }
}

/// Returns an integer's bytes in native order.
func nativeBytes<Value: FixedWidthInteger & BitwiseCopyable>(_ value: Value) -> [UInt8] {
  unsafe withUnsafeBytes(of: value) { unsafe Array($0) }
}
