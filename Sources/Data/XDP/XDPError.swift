// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// A failed operation on an AF_XDP socket or UMEM.
public struct XDPError: Error, Equatable, CustomStringConvertible {
  public let call: String
  /// The `errno`.
  public let number: CInt
  /// The affected object, such as `queue 0 of eth0`.
  public let subject: String

  public init(call: String, number: CInt, subject: String) {
    self.call = call
    self.number = number
    self.subject = subject
  }

  public var description: String {
    let reason = "\(call) for \(subject) failed: \(errorText(number))"
    switch number {
    case EPERM, EACCES: return reason + "; it needs CAP_NET_RAW and CAP_BPF on the host"
    case EBUSY:
      return reason + "; this queue is bound already, by another program or by a socket whose "
        + "memory is still in use"
    case ENODEV: return reason + "; there is no such interface in this network namespace"
    case EINVAL: return reason + "; there is no such queue, or a ring's size is not a power of two"
    case EOPNOTSUPP: return reason + "; the driver has no zero-copy: bind without it"
    case ENOBUFS:
      return reason
        + "; the locked-memory limit is too low: grant CAP_IPC_LOCK, or raise the limit "
        + "(LimitMEMLOCK=infinity in its unit, ulimit -l unlimited)"
    default: return reason + (limitAdvice(number).map { "; \($0)" } ?? "")
    }
  }
}

/// Returns advice if the errno indicates an exhausted resource, otherwise nil.
func limitAdvice(_ number: CInt) -> String? {
  switch number {
  case EMFILE, ENFILE: "raise the limit of open files (LimitNOFILE= in its unit, ulimit -n)"
  case ENOMEM: "out of memory: use fewer workers or ports, or lower workers.frames"
  default: nil
  }
}
