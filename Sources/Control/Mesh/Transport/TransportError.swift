// SPDX-License-Identifier: Apache-2.0

internal import Glibc
package import Inet
internal import NIOCore
internal import Posix

/// An error in opening the mesh's sockets.
package enum TransportError: Error, Equatable, Sendable {
  case portTaken(Inet.UnderlaySocketAddress)
  case addressMissing(Inet.UnderlaySocketAddress)
  case system(call: String, errno: Int32)
  case other(String)
}

extension TransportError: CustomStringConvertible {
  package var description: String {
    switch self {
    case .portTaken(let address):
      "TCP port \(address.port) of \(address.address) is in use; stop its owner (see ss -anp) "
        + "or change mesh.port"
    case .addressMissing(let address):
      "\(address.address) is not an address of this host; give one that is, or 0.0.0.0 for all"
    case .system(let call, let number):
      "\(call) failed for the mesh's sockets: \(Errno(number))"
    case .other(let text): "the mesh's sockets cannot be opened: \(text)"
    }
  }

  /// Maps the errno of a failed `bind` to an error.
  init(binding address: Inet.UnderlaySocketAddress, errno number: Int32) {
    self =
      switch number {
      case EADDRINUSE: .portTaken(address)
      case EADDRNOTAVAIL: .addressMissing(address)
      default: .system(call: "bind", errno: number)
      }
  }
}

/// User-facing messages for connection failures.
enum DisconnectReason {
  static let closedByOtherEnd = "the other end closed the connection"

  /// Describes a failed connection attempt.
  static func ofDial(_ error: any Error) -> String {
    if case .some(.connectTimeout) = error as? ChannelError {
      return "timed out: nothing answers at that address"
    }
    switch (error as? IOError)?.errnoCode {
    case ECONNREFUSED: return "connection refused: no peer listens there"
    case EHOSTUNREACH, ENETUNREACH: return "no route: that address cannot be reached from here"
    case ETIMEDOUT: return "timed out: nothing answers at that address"
    case EADDRNOTAVAIL: return "no address: the mesh's local address was removed from this host"
    case EACCES, EPERM: return "not permitted: blocked by this host's firewall"
    case EMFILE, ENFILE: return "too many open files: raise the limit (ulimit -n)"
    case let number?: return "\(Errno(number))"
    case nil: return "\(error)"
    }
  }

  /// Describes an unexpected disconnection.
  static func ofSession(_ error: (any Error)?) -> String {
    switch (error as? IOError)?.errnoCode {
    case ECONNRESET, EPIPE: "the other end reset the connection"
    case ETIMEDOUT: "timed out: the peer stopped responding"
    case EHOSTUNREACH, ENETUNREACH: "no route: the other end can no longer be reached"
    case let number?: "\(Errno(number))"
    case nil: error.map { "\($0)" } ?? closedByOtherEnd
    }
  }

  static func tooMuch(_ length: Int) -> String {
    "too slow: \(length) bytes are queued, and the peer is not reading them"
  }

  static func stalled(_ length: Int, _ time: Duration) -> String {
    "too slow: the peer read none of \(length) queued bytes for \(time)"
  }
}
