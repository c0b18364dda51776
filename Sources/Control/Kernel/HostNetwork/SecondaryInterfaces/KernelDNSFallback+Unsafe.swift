// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Inet

// Proof of safety: the address is a local value, passed with its length.
extension KernelDNSFallback {
  func sendHeartbeat() {
    let sender: Int32 = Glibc.socket(AF_INET, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    guard sender >= 0 else { return }
    defer { close(sender) }
    var address = sockaddr_in()
    (address.sin_family, address.sin_port) = (sa_family_t(AF_INET), UInt16(53).bigEndian)
    address.sin_addr.s_addr = DNSFallback.loopbackAddress.bits.bigEndian
    unsafe withUnsafeBytes(of: address) { bytes in
      let place = unsafe bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self)
      // The call fails even on success, since the table drops the datagram.
      _ = unsafe sendto(sender, "", 0, Int32(MSG_DONTWAIT), place, socklen_t(bytes.count))
    }
  }
}
