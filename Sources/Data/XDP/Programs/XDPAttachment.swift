// SPDX-License-Identifier: Apache-2.0

internal import CXDP
internal import Glibc

/// How an interface runs an XDP program.
public enum AttachMode: String, Sendable, BitwiseCopyable {
  /// In the driver, before an skb is allocated.
  case native

  /// In the generic receive path. Works with any driver but costs a copy.
  case generic
}

/// How long a program stays attached.
public enum AttachmentLifetime: String, Sendable, BitwiseCopyable {
  /// Until detached, the attachment is destroyed or the process exits. Used for the underlay.
  case withProcess

  /// Until detached or the interface is deleted, surviving the process. Used for access ports.
  case withDevice
}

/// An XDP program attached to an interface.
///
/// Destroying a `withProcess` attachment detaches the program. A `withDevice` program stays for the
/// next daemon to replace. All calls use the calling thread's network namespace.
public struct XDPAttachment: ~Copyable, Sendable {
  public let interfaceIndex: UInt32

  public let mode: AttachMode

  /// Explains the choice of mode for status output.
  public let reason: String

  public let lifetime: AttachmentLifetime

  /// The kernel's id of the attached program, as `ip link` shows it.
  public let programIdentifier: UInt32

  /// The BPF link, owned by this value. Nil for a `withDevice` attachment.
  /// A new daemon that receives a duplicate keeps the program attached without a gap.
  public let linkDescriptor: CInt?

  init(_ taken: AttachResult, lifetime: AttachmentLifetime, reason: String) {
    interfaceIndex = taken.interfaceIndex
    mode = taken.mode
    programIdentifier = taken.programIdentifier
    linkDescriptor = taken.linkDescriptor
    self.lifetime = lifetime
    self.reason = reason
  }

  deinit {
    if let linkDescriptor { _ = close(linkDescriptor) }
  }

  /// Detaches the program. A missing program or interface is not an error.
  ///
  /// A BPF link is detached for all processes that hold it.
  public consuming func detach() throws(AttachError) {
    if let linkDescriptor {
      // A link whose interface is gone (ENOLINK) has nothing left to detach.
      _ = cxdp_detach_link(linkDescriptor)
      return
    }
    guard let attached = try AttachedXDPProgramInfo.query(interfaceIndex) else { return }
    guard attached.identifier == programIdentifier else { throw attached.foreign(interfaceIndex) }
    try attached.detach(interfaceIndex)
  }

  /// Returns the mode of the Weft program on an interface, or nil if it has none.
  public static func ownMode(interfaceIndex: UInt32) throws(AttachError) -> AttachMode? {
    guard let attached = try AttachedXDPProgramInfo.query(interfaceIndex), attached.isOwn else {
      return nil
    }
    return attached.mode
  }

  /// Detaches a Weft program left by an earlier process and returns whether there was one.
  ///
  /// Ignores foreign programs. Throws if a running process holds the program by a BPF link.
  public static func detachOwn(interfaceIndex: UInt32) throws(AttachError) -> Bool {
    guard let attached = try AttachedXDPProgramInfo.query(interfaceIndex), attached.isOwn else {
      return false
    }
    try attached.detach(interfaceIndex)
    return true
  }
}
