// SPDX-License-Identifier: Apache-2.0

/// A failure to load an XDP program or update its maps.
public enum ProgramError: Error, Equatable, Sendable {
  /// The process lacks the capabilities for `call`.
  case permission(call: String)

  /// The kernel rejected the program. `detail` is the kernel or libbpf message, if any.
  case loading(ProgramKind, errno: CInt, detail: String)

  /// A call on the map named `map` failed.
  case map(call: String, map: String, errno: CInt)

  /// The socket map supports only queues below `count`.
  case queueOutOfRange(queue: UInt32, count: UInt32)

  /// The addresses exceed the map's capacity. The map is unchanged.
  case tooManyOverlayAddresses(count: Int, capacity: Int)

  /// The associations exceed the map's capacity. The map is unchanged.
  case tooManySecurityAssociations(count: Int, capacity: Int)
}

extension ProgramError: CustomStringConvertible {
  public var description: String {
    switch self {
    case .permission(let call):
      "\(call) was not permitted: needs CAP_BPF and CAP_NET_ADMIN on the host"
    case .loading(let kind, let errno, let detail):
      "loading the XDP program '\(kind)' failed: \(ErrorText(errno, detail)); "
        + (limitAdvice(errno) ?? "needs Linux 5.10 or newer with CONFIG_XDP_SOCKETS")
    case .map(let call, let map, let errno):
      "\(call) on the BPF map '\(map)' failed: \(ErrorText(errno))"
        + (limitAdvice(errno).map { "; \($0)" } ?? "")
    case .queueOutOfRange(let queue, let count):
      "queue \(queue) is out of range: queues 0 to \(count - 1) can have a socket; "
        + "give the interface fewer queues (ethtool -L)"
    case .tooManyOverlayAddresses(let count, let capacity):
      "\(count) overlay addresses are too many: at most \(capacity) are accepted"
    case .tooManySecurityAssociations(let count, let capacity):
      "\(count) security associations are too many: at most \(capacity) are accepted; connect to "
        + "fewer peers that encrypt"
    }
  }
}

/// A failure to attach or detach an XDP program.
///
/// `interface` is the interface's name, or `#` and its index if the name is unavailable.
public enum AttachError: Error, Equatable, Sendable {
  /// The process lacks the capabilities for `call`.
  case permission(call: String, interface: String)

  /// No interface has this index in the network namespace of the calling thread.
  case noInterface(index: UInt32)

  /// Another program is attached and was left in place. `name` is empty if unreadable.
  /// This includes a Weft program that another process holds by a BPF link.
  case foreignProgram(interface: String, id: UInt32, name: String)

  /// The kernel or driver rejected the call. `detail` is its message, if any.
  case refused(call: String, interface: String, mode: AttachMode, errno: CInt, detail: String)
}

extension AttachError {
  /// Formats the errno and detail of a `refused` error.
  public static func reason(_ errno: CInt, _ detail: String) -> String {
    ErrorText(errno, detail).description
  }
}

extension AttachError: CustomStringConvertible {
  public var description: String {
    switch self {
    case .permission(let call, let interface):
      "\(call) on \(interface) was not permitted: "
        + "needs CAP_BPF and CAP_NET_ADMIN on the host"
    case .noInterface(let index):
      "no interface has the index \(index): see ip link"
    case .foreignProgram(let interface, let id, let name):
      "\(interface) already has the XDP program \(id)\(name.isEmpty ? "" : " '\(name)'"), which is "
        + "not Weft's and is not replaced: detach it (ip link set dev \(interface) xdp off, or "
        + "xdpgeneric off), or give Weft another interface"
    case .refused(let call, let interface, let mode, let errno, let detail):
      "\(call) on \(interface) in \(mode) mode was refused: \(ErrorText(errno, detail))"
        + (limitAdvice(errno).map { "; \($0)" } ?? "")
    }
  }
}
