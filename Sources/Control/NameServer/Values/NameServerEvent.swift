// SPDX-License-Identifier: Apache-2.0

public import DNS
internal import Glibc
public import Inet

/// Something that whoever runs the host wants to know; each is told once, not again and again.
public enum NameServerEvent: Sendable, Equatable, CustomStringConvertible {
  /// Clients can ask at an address.
  case listening(SocketAddress)
  /// They cannot, for a reason; it is tried again.
  case listenFailure(SocketAddress, reason: String)
  /// Names that are not ours are asked of these servers from now on.
  case servers([ServerAddress])
  /// The file that names the servers cannot be used, or not all of it.
  case resolverFile(String)
  /// Other servers cannot be asked, for a reason.
  case upstreamFailure(reason: String)
  /// A client wants more than its share; told again only after a minute without that.
  case usedUp(QuotaViolation)

  /// Whether somebody should do something about it.
  public var isProblem: Bool {
    switch self {
    case .listening: false
    case .servers(let servers): servers.isEmpty
    case .listenFailure, .resolverFile, .upstreamFailure, .usedUp: true
    }
  }

  /// A sentence for people.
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

/// Why a server cannot be started.
public enum NameServerError: Error, Equatable, Sendable, CustomStringConvertible {
  /// Port 0, where nobody would find it.
  case portMissing
  /// The kernel refused a call.
  case system(call: String, errno: Int32)
  /// Something else, in words.
  case other(String)

  /// What failed, and what to do.
  public var description: String {
    switch self {
    case .portMissing: "cannot serve DNS on port 0; use a port from 1 to 65535, usually 53"
    case .system(let call, EMFILE), .system(let call, ENFILE):
      "\(call) failed for the name server: too many open files; raise the limit (ulimit -n)"
    case .system(let call, let number):
      "\(call) failed for the name server: \(systemErrorText(number))"
    case .other(let text): "the name server cannot be started: \(text)"
    }
  }
}

/// A call that the kernel refused.
struct SystemFailure: Error {
  let call: String
  let number: Int32

  /// What to do about a port that cannot be opened.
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
    default: return "\(call) failed: \(systemErrorText(number))"
    }
  }
}
