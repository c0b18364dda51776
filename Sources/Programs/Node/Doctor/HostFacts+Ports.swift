// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Inet

extension HostFacts.Port {
  /// The inode of a socket that has this port at an address, by proc_net(5); nil if it is free.
  func socket(at address: UnderlayAddress) -> String? {
    let sockets: [[String]] = ["", "6"].flatMap {
      KernelSurvey.lines(of: "/proc/net/\(kind)\($0)")
    }
    let taker: [String]? = sockets.first { fields in
      guard fields.count > 9, kind == "udp" || fields[3] == "0A",
        UInt16(fields[1].suffix(4), radix: 16) == number
      else { return false }
      // Words of 32 bits, each as it lies in memory.
      let digits: [Character] = Array(fields[1].dropLast(5))
      let bytes: [UInt8] = stride(from: 0, to: digits.count, by: 8).flatMap { start in
        let word: UInt32 = UInt32(String(digits[start...].prefix(8)), radix: 16) ?? 0
        return UnderlayAddress(IPv4Address(bits: UInt32(bigEndian: word))).bytes
      }
      guard let bound = UnderlayAddress(bytes: bytes) else { return false }
      return bound.isAny || address.isAny || bound == address
    }
    return taker?[9]
  }
}
