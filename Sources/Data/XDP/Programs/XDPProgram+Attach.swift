// SPDX-License-Identifier: Apache-2.0

internal import CXDP
public import Forwarding
internal import Glibc

struct AttachResult {
  let interfaceIndex: UInt32
  let mode: AttachMode
  let programIdentifier: UInt32
  /// The BPF link. Nil for a `withDevice` attachment, which has none.
  let linkDescriptor: CInt?
}

extension XDPProgram {
  /// Attaches the program to an interface in the calling thread's network namespace.
  ///
  /// `.withProcess` fails if any program is attached. `.withDevice` replaces a leftover Weft
  /// program of the same kind: atomically in the same mode, and otherwise after detaching it, since
  /// the modes cannot coexist. Foreign programs are never touched.
  ///
  /// Some drivers reset the NIC on a native attach. Zero-copy is negotiated later, when a socket is
  /// bound.
  public borrowing func attach(
    interfaceIndex: UInt32, requested: XDPMode, lifetime: AttachmentLifetime
  ) throws(AttachError) -> XDPAttachment {
    switch requested {
    case .native:
      let taken = try take(interfaceIndex, .native, lifetime)
      return XDPAttachment(taken, lifetime: lifetime, reason: "native: asked for")
    case .generic:
      let taken = try take(interfaceIndex, .generic, lifetime)
      return XDPAttachment(taken, lifetime: lifetime, reason: "generic: asked for")
    case .automatic:
      return try attachNativeOrGeneric(interfaceIndex, lifetime)
    }
  }

  private borrowing func attachNativeOrGeneric(
    _ interfaceIndex: UInt32, _ lifetime: AttachmentLifetime
  ) throws(AttachError) -> XDPAttachment {
    do {
      let taken = try take(interfaceIndex, .native, lifetime)
      return XDPAttachment(taken, lifetime: lifetime, reason: "native: supported by the driver")
    } catch {
      guard case .refused(_, _, _, let errno, let detail) = error else { throw error }
      let taken = try take(interfaceIndex, .generic, lifetime)
      return XDPAttachment(
        taken, lifetime: lifetime,
        reason: "generic: the driver refused native mode (\(ErrorText(errno, detail)))")
    }
  }

  private borrowing func take(
    _ interfaceIndex: UInt32, _ mode: AttachMode, _ lifetime: AttachmentLifetime
  ) throws(AttachError) -> AttachResult {
    let call = AttachErrorContext("attaching the XDP program '\(kind)'", interfaceIndex, mode)
    var link: CInt?
    switch lifetime {
    case .withProcess:
      let result = cxdp_link_program(interfaceIndex, programDescriptor, cxdp_mode(mode))
      guard result >= 0 else { throw call.failed(result) }
      link = result
    case .withDevice:
      try replace(try predecessor(on: interfaceIndex, mode), call)
    }
    return AttachResult(
      interfaceIndex: interfaceIndex, mode: mode,
      programIdentifier: cxdp_program_id(programDescriptor), linkDescriptor: link)
  }

  /// Returns the program to replace atomically, if any. Detaches one in the other mode, and throws
  /// for a foreign one.
  private borrowing func predecessor(
    on interfaceIndex: UInt32, _ mode: AttachMode
  ) throws(AttachError) -> AttachedXDPProgramInfo? {
    guard let attached = try AttachedXDPProgramInfo.query(interfaceIndex) else { return nil }
    guard attached.isOwn, attached.name == kind.programName else {
      throw attached.foreign(interfaceIndex)
    }
    guard attached.mode == mode else {
      try attached.detach(interfaceIndex)
      return nil
    }
    return attached
  }

  /// Attaches without a link; the kernel makes sure that only `predecessor` is replaced.
  private borrowing func replace(
    _ predecessor: AttachedXDPProgramInfo?, _ call: AttachErrorContext
  ) throws(AttachError) {
    var old: CInt = -1
    if let predecessor {
      old = cxdp_open_program(predecessor.identifier)
      guard old >= 0 else { throw call.failed(old) }
    }
    defer { if old >= 0 { _ = close(old) } }
    let result = cxdp_attach_program(
      call.interfaceIndex, programDescriptor, cxdp_mode(call.mode), old)
    guard result >= 0 else { throw call.failed(result) }
  }
}
