// SPDX-License-Identifier: Apache-2.0

/// A kernel ifindex, unique within one network namespace.
package struct InterfaceIndex: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
  package let rawValue: Int32

  package init(rawValue: Int32) {
    self.rawValue = rawValue
  }

  package var description: String { String(rawValue) }
}

/// The maximum lengths, in bytes, of an interface name and (below) an altname.
let interfaceNameLengthMax = 15
let altNameLengthMax = 127

/// Throws unless `name` is a valid interface name that is also safe in /proc/sys paths.
func checkInterfaceName(
  _ name: String, lengthMax: Int = interfaceNameLengthMax
) throws(HostNetworkError) {
  let bytes = name.utf8
  let isAccepted =
    1...lengthMax ~= bytes.count && name != "." && name != ".."
    && bytes.allSatisfy { $0 > 0x20 && $0 != 0x7F && $0 != 0x2F && $0 != 0x3A }
    // "default" and "all" are reserved under /proc/sys, and the kernel expands '%' to a number.
    && name != "all" && name != "default" && !name.contains("%")
  guard isAccepted else { throw .invalidInterfaceName(name: name) }
}

func checkRange(
  _ what: String, _ value: Int, _ accepted: ClosedRange<Int>
) throws(HostNetworkError) {
  guard accepted.contains(value) else {
    throw .outOfRange(what: what, value: value, accepted: accepted)
  }
}
