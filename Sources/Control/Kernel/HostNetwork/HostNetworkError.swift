// SPDX-License-Identifier: Apache-2.0

package import Inet
import Posix

/// A failed system call or netlink request.
package struct SystemError: Error, Equatable, Sendable {
  /// The call or the netlink request, such as `setns` or `RTM_NEWLINK`.
  package let call: String
  /// Always positive.
  package let errno: Int32
  /// The interface, path or address that the call operated on.
  package let subject: String
  /// The netlink extended ACK message, if any.
  package let detail: String?

  package init(call: String, errno: Int32, subject: String, detail: String? = nil) {
    self.call = call
    self.errno = errno
    self.subject = subject
    self.detail = detail
  }
}

extension SystemError: CustomStringConvertible {
  package var description: String {
    let explanation = detail.map { " (\($0))" } ?? ""
    return "\(call) failed for \(subject): \(Errno(errno))\(explanation)\(advice)"
  }

  /// Whether this thread has the four capabilities of the advice, by their numbers.
  private static var hasCapabilities: Bool {
    let needed: UInt64 = 1 << 11 | 1 << 12 | 1 << 19 | 1 << 21
    let line: [String]? = KernelFeatureProbes.lines(of: "/proc/thread-self/status").first {
      $0.first == "CapEff:"
    }
    return (line?.last.flatMap { UInt64($0, radix: 16) } ?? 0) & needed == needed
  }

  private var advice: String {
    switch errno {
    case 1 where !Self.hasCapabilities, 13 where !Self.hasCapabilities:
      // Opening another process's namespace requires permission to ptrace it.
      "; run as root, or with CAP_NET_ADMIN, CAP_NET_BROADCAST, CAP_SYS_ADMIN and CAP_SYS_PTRACE"
    case 24: "; raise the limit of open files (ulimit -n)"
    case 12, 105: "; the kernel is short of memory for this, try again"
    default: ""
    }
  }
}

/// An error from configuring the host's network.
package enum HostNetworkError: Error, Equatable, Sendable {
  case system(SystemError)
  /// A request does not fit into one netlink message.
  case messageTooLong(call: String)
  /// A netlink reply violates the protocol.
  case malformedReply(call: String, reason: String)
  /// A netlink request timed out.
  case noReply(call: String)
  /// The socket's receive buffer overflowed, so the request's outcome is unknown.
  case repliesLost(call: String)
  /// A netlink dump was repeatedly interrupted by concurrent changes.
  case tableKeepsChanging(call: String)
  case namespaceMissing(path: String)
  case notANetworkNamespace(path: String, reason: String)
  /// The container uses host networking, so it cannot be attached.
  case hostNamespace(path: String)
  /// An IPv6 prefix is configured, but the kernel has no IPv6.
  case noIPv6
  /// An attachment's namespace path now refers to a different namespace.
  case namespaceReplaced(path: String, recorded: UInt64, found: UInt64)
  case interfaceMissing(name: String)
  /// The name is taken by an interface that Weft does not own.
  case interfaceExists(name: String, place: String)
  /// The container already has the address on another interface.
  case addressExists(IPv4Address, interface: String)
  case invalidInterfaceName(name: String)
  /// The address is not unicast, or its prefix length is 0.
  case invalidAddress(IPv4Prefix)
  /// The MAC address is not a valid unicast address.
  case invalidMAC(MACAddress)
  case outOfRange(what: String, value: Int, accepted: ClosedRange<Int>)
  /// The attachment record does not fit in the interface alias.
  case aliasTooLong(length: Int, limit: Int)
  /// An offload could not be disabled.
  case offloadStays(interface: String, offload: String)
  /// Another process is already listening on the socket.
  case socketInUse(name: String)
  /// The socket path is occupied by another type of file.
  case notASocket(path: String)
}

extension HostNetworkError: CustomStringConvertible {
  package var description: String {
    switch self {
    case .system(let error): error.description
    case .messageTooLong(let call):
      "\(call): the request does not fit into one message; give fewer or shorter values"
    case .malformedReply(let call, let reason):
      "\(call): the kernel's answer is malformed (\(reason)); please report this with `uname -r`"
    case .noReply(let call): "\(call): the kernel did not answer in time; try again"
    case .repliesLost(let call):
      "\(call): netlink responses were lost and the outcome is unknown; check the current state"
    case .tableKeepsChanging(let call):
      "\(call): the table kept changing while it was read; try again"
    case .outOfRange(let what, let value, let accepted):
      "\(what) \(value) is not accepted: give \(accepted.lowerBound) to \(accepted.upperBound)"
    case .aliasTooLong(let length, let limit):
      "the attachment needs \(length) bytes in the interface's alias, which holds \(limit): "
        + "use fewer addresses or shorter paths"
    case .offloadStays(let interface, let offload):
      "cannot disable \(offload) on \(interface); the interface would send incomplete frames"
    case .namespaceMissing(let path):
      "there is no network namespace at \(path): is the container running?"
    case .notANetworkNamespace(let path, let reason):
      "\(path) is not a network namespace (\(reason)); "
        + "give a path like /run/netns/NAME or /proc/PID/ns/net"
    case .noIPv6:
      "this kernel has no IPv6: boot without ipv6.disable=1, or remove ipam.ipv6_prefix"
    case .hostNamespace(let path):
      "\(path) is the host's own network namespace: "
        + "a container started with host networking cannot be attached"
    case .namespaceReplaced(let path, let recorded, let found):
      "\(path) is now namespace \(found), the attachment was made in \(recorded): "
        + "the container was replaced; detach and attach it again"
    case .interfaceMissing(let name): "there is no interface \(name)"
    case .interfaceExists(let name, let place):
      "an interface \(name) exists already in \(place); remove it or choose another name"
    case .addressExists(let address, let interface):
      "the container has \(address) already, on \(interface); remove that interface, or give"
        + " another address"
    case .invalidInterfaceName(let name):
      "'\(name)' is not a valid interface name: use 1 to 15 bytes without spaces, '/' or ':'"
    case .invalidAddress(let prefix):
      "\(prefix) cannot be an interface's address: "
        + "give a unicast address with its prefix length, like 10.32.0.1/12"
    case .socketInUse(let name):
      "the socket \(name) is already in use; stop its owner or choose another socket"
    case .notASocket(let path):
      "\(path) exists and is not a socket; remove it or choose another path"
    case .invalidMAC(let address):
      "\(address) cannot be an interface's address: give a unicast MAC like 02:00:00:00:00:0a"
    }
  }
}
