// SPDX-License-Identifier: Apache-2.0

/// Weft's XDP programs, compiled from `bpf/underlay.bpf.c` and `bpf/port.bpf.c`.
public enum ProgramKind: String, Sendable, BitwiseCopyable, CaseIterable {
  /// Redirects overlay traffic for this host from the underlay interface to the sockets.
  /// Other traffic, and all traffic of queues without a socket, goes to the host stack.
  case underlay

  /// Redirects every frame from the host end of a container's veth pair to the sockets.
  /// Without a socket, frames are dropped and counted as missed.
  case port

  /// The program's name in the kernel, as `ip link` and `bpftool` show it.
  public var programName: String { ProgramKind.namePrefix + rawValue }

  /// The prefix by which a restarted daemon recognises Weft's programs.
  public static var namePrefix: String { "weft_" }
}
