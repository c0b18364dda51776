// SPDX-License-Identifier: Apache-2.0

/// Why a program could not be loaded or one of its maps not be changed.
public enum ProgramError: Error, Equatable, Sendable {
  /// The process may not do this; `call` says what was tried.
  case permission(call: String)

  /// The kernel did not take the program; `detail` is what it or libbpf said, and may be empty.
  case loading(ProgramKind, errno: CInt, detail: String)

  /// A call on the map named `map` failed.
  case map(call: String, map: String, errno: CInt)

  /// A program has entries for the queues below `count` only.
  case queueOutOfRange(queue: UInt32, count: UInt32)

  /// More overlay addresses than the program has room for; none was changed.
  case tooManyOverlayAddresses(count: Int, capacity: Int)

  /// More security associations than the program has room for; none was changed.
  case tooManySecurityAssociations(count: Int, capacity: Int)
}

extension ProgramError: CustomStringConvertible {
  /// A sentence that says what failed and what to do.
  public var description: String {
    switch self {
    case .permission(let call):
      "\(call) was not permitted: needs CAP_BPF and CAP_NET_ADMIN: run as root"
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

/// Why a program could not be attached to an interface, or not be detached from it.
///
/// `interface` is the interface's name, or `#` and its index where it has none.
public enum AttachError: Error, Equatable, Sendable {
  /// The process may not do this; `call` says what was tried.
  case permission(call: String, interface: String)

  /// No interface has this index in the network namespace of the calling thread.
  case noInterface(index: UInt32)

  /// Another program is there, and was left alone; `name` is empty if it cannot be read.
  ///
  /// A program of ours that another living process holds by a link counts as another program.
  case foreignProgram(interface: String, id: UInt32, name: String)

  /// The kernel or the driver refused; `detail` is what they said, and may be empty.
  case refused(call: String, interface: String, mode: AttachMode, errno: CInt, detail: String)
}

extension AttachError {
  /// What a refusal says, for a sentence about it.
  public static func reason(_ errno: CInt, _ detail: String) -> String {
    ErrorText(errno, detail).description
  }
}

extension AttachError: CustomStringConvertible {
  /// A sentence that says what failed and what to do.
  public var description: String {
    switch self {
    case .permission(let call, let interface):
      "\(call) on \(interface) was not permitted: "
        + "needs CAP_BPF and CAP_NET_ADMIN: run as root"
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
