// SPDX-License-Identifier: Apache-2.0

/// Which of our XDP programs; their sources are `bpf/underlay.bpf.c` and `bpf/port.bpf.c`.
public enum ProgramKind: String, Sendable, BitwiseCopyable, CaseIterable {
  /// On the outer network: redirects overlay traffic for our own addresses, plain and sealed, to
  /// the sockets.
  ///
  /// Everything else stays the host's, and everything does where no socket is there.
  case underlay

  /// On the switch's end of a container's veth: redirects every frame to the sockets.
  ///
  /// Where no socket is there the frame is dropped and counted as missed.
  case port

  /// The program's name in the kernel, as `ip link` and `bpftool` show it.
  public var programName: String { ProgramKind.namePrefix + rawValue }

  /// What the names of all our programs begin with; a restarted daemon knows its own by it.
  public static var namePrefix: String { "weft_" }
}
