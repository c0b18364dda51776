// SPDX-License-Identifier: Apache-2.0

public import DNS
internal import Glibc
public import Inet
internal import Posix

/// A DNS server status change for the operator, reported once per occurrence.
public enum NameServerEvent: Sendable, Equatable, CustomStringConvertible {
  case listening(SocketAddress)
  /// Binding failed and will be retried.
  case listenFailure(SocketAddress, reason: String)
  /// The list of upstream servers changed.
  case servers([UpstreamServerAddress])
  /// `resolv.conf` is unreadable or has an unusable entry.
  case resolverFile(String)
  /// A socket for upstream queries could not be opened.
  case upstreamFailure(reason: String)
  /// A client exceeded a quota. Reported again only after a minute without violations.
  case usedUp(QuotaViolation)

  /// Whether the event needs the operator's attention.
  public var isProblem: Bool {
    switch self {
    case .listening: false
    case .servers(let servers): servers.isEmpty
    case .listenFailure, .resolverFile, .upstreamFailure, .usedUp: true
    }
  }

  public var description: String {
    switch self {
    case .listening(let address): "serving DNS on \(address)"
    case .listenFailure(let address, let reason):
      "cannot fully serve DNS on \(address): \(reason)"
    case .servers(let servers) where servers.isEmpty:
      "no upstream DNS server; add one to resolv.conf"
    case .servers(let servers):
      "forwarding other DNS queries to "
        + servers.map(\.description).joined(separator: ", ")
    case .resolverFile(let problem): problem
    case .upstreamFailure(let reason): "cannot query upstream DNS servers: \(reason)"
    case .usedUp(let share): share.message(name: nil)
    }
  }
}

/// An error in starting the DNS server.
public enum NameServerError: Error, Equatable, Sendable, CustomStringConvertible {
  /// The configured port is 0.
  case portMissing
  case system(call: String, errno: Int32)
  case other(String)

  public var description: String {
    switch self {
    case .portMissing: "cannot serve DNS on port 0; use a port from 1 to 65535, usually 53"
    case .system(let call, EMFILE), .system(let call, ENFILE):
      "\(call) failed for the name server: too many open files; raise the limit (ulimit -n)"
    case .system(let call, let number):
      "\(call) failed for the name server: \(Errno(number))"
    case .other(let text): "the name server cannot be started: \(text)"
    }
  }
}

/// A failed system call and its errno.
struct SystemFailure: Error {
  let call: String
  /// The `errno` value.
  let number: Int32

  /// Returns a user-facing explanation of a bind failure, with the remedy.
  func reason(at address: SocketAddress, for transport: DNSTransport) -> String {
    switch number {
    case EADDRINUSE:
      let holder = PortOwnerProcess.find(address, transport)
      let port = "\(transport.rawValue.uppercased()) port \(address.port)"
      guard let holder else {
        let command = transport == .udp ? "ss -ulnp" : "ss -tlnp"
        return
          "another process is using \(port) (see \(command)); bind it to other addresses or stop it"
      }
      return "\(holder) is using \(port); bind it to other addresses or stop it"
    case EACCES, EPERM:
      return
        "port \(address.port) is privileged; run as root or with CAP_NET_BIND_SERVICE, or use a "
        + "port above 1023"
    case EMFILE, ENFILE: return "too many open files; raise the limit (ulimit -n)"
    default: return "\(call) failed: \(Errno(number))"
    }
  }
}
