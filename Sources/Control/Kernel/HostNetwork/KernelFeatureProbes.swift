// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Posix

/// Kernel feature probes that leave the host unchanged.
package enum KernelFeatureProbes {
  /// Whether the system clock is synchronised, or nil if that cannot be queried.
  package static var isClockSynchronised: Bool? {
    let answer: Int32 = csurvey_clock_is_kept()
    return answer < 0 ? nil : answer == 1
  }

  /// Throws unless an AF_XDP socket can be created.
  package static func tryXDPSocket() throws(HostNetworkError) {
    try shimCall("socket", subject: "AF_XDP") { csurvey_try_packet_socket() }
  }

  /// Creates a veth pair in a temporary namespace and runs `use` there with the interface names.
  package static func tryPair(
    _ use: @escaping @Sendable ([String]) throws -> Void = { _ in }
  ) throws {
    try NetworkNamespace.make().run { () throws(HostNetworkError) -> Result<Void, any Error> in
      var netlink = try NetlinkSocket()
      _ = try netlink.createVethPair(VethOptions(name: "one", peerName: "other"))
      return Result { try use(["one", "other"]) }
    }.get()
  }

  /// Throws unless the kernel has nftables.
  package static func tryNftables() throws(HostNetworkError) {
    var netlink = try NetlinkSocket(family: .netfilter)
    _ = try netlink.nftablesGeneration()
  }

  /// Reads up to 32 MiB of a kernel file as lines of whitespace-separated fields. Empty on failure.
  package static func lines(of path: String) -> [[String]] {
    ((try? Files.read(path, limit: 32 << 20)) ?? []).split(separator: 10).map { line in
      line.split { $0 <= 32 }.map { String(decoding: $0, as: UTF8.self) }
    }
  }
}
