// SPDX-License-Identifier: Apache-2.0

internal import CXDP
internal import Glibc

/// The XDP program currently attached to an interface.
struct AttachedXDPProgramInfo {
  let identifier: UInt32

  /// Native or generic. Nil if offloaded or attached in several modes, which Weft never does.
  let mode: AttachMode?

  /// At most 15 characters; empty if it cannot be read.
  let name: String

  /// Whether this is a Weft program, possibly attached by another process.
  var isOwn: Bool { name.hasPrefix(ProgramKind.namePrefix) && mode != nil }

  /// Returns nil if no program is attached.
  static func query(_ interfaceIndex: UInt32) throws(AttachError) -> AttachedXDPProgramInfo? {
    let call = AttachErrorContext("looking for an XDP program", interfaceIndex, .native)
    let (result, attached) = queryProgram(of: interfaceIndex)
    guard result >= 0 else { throw call.failed(result) }
    guard attached.id != 0 else { return nil }
    let name = try programName(attached.id, call)
    let mode: AttachMode? =
      switch attached.mode {
      case CXDP_MODE_NATIVE: .native
      case CXDP_MODE_GENERIC: .generic
      default: nil
      }
    return AttachedXDPProgramInfo(identifier: attached.id, mode: mode, name: name)
  }

  /// Returns the error that reports this program as foreign.
  func foreign(_ interfaceIndex: UInt32) -> AttachError {
    .foreignProgram(interface: interfaceText(interfaceIndex), id: identifier, name: name)
  }

  /// Detaches this program unless it has been replaced.
  func detach(_ interfaceIndex: UInt32) throws(AttachError) {
    guard let mode else { throw foreign(interfaceIndex) }
    let program = cxdp_open_program(identifier)
    // The program no longer exists, so it is not attached.
    guard program != -ENOENT else { return }
    let call = AttachErrorContext("detaching", interfaceIndex, mode)
    guard program >= 0 else { throw call.failed(program) }
    defer { _ = close(program) }
    let result = cxdp_detach_program(interfaceIndex, program, cxdp_mode(mode))
    guard result >= 0 || result == -ENODEV else { throw call.failed(result) }
  }

  private static func programName(
    _ identifier: UInt32, _ call: AttachErrorContext
  ) throws(AttachError) -> String {
    let program = cxdp_open_program(identifier)
    guard program >= 0 else { return try unknownName(program, call) }
    defer { _ = close(program) }
    let (name, result) = XDP.programName(program)
    if let name { return name }
    return try unknownName(result, call)
  }

  /// Returns an empty name, but throws on resource exhaustion, so that a Weft program is not
  /// mistaken for a foreign one.
  private static func unknownName(
    _ result: CInt, _ call: AttachErrorContext
  ) throws(AttachError) -> String {
    guard limitAdvice(-result) == nil else { throw call.failed(result) }
    return ""
  }
}

/// The context of an attach or detach operation, for building errors.
struct AttachErrorContext {
  let call: String
  let interfaceIndex: UInt32
  let mode: AttachMode

  init(_ call: String, _ interfaceIndex: UInt32, _ mode: AttachMode) {
    self.call = call
    self.interfaceIndex = interfaceIndex
    self.mode = mode
  }

  /// Converts a negative errno into an actionable error.
  func failed(_ result: CInt) -> AttachError {
    let detail = lastWarnings()
    guard let interface = knownName(of: interfaceIndex) else {
      return .noInterface(index: interfaceIndex)
    }
    switch -result {
    case EPERM, EACCES:
      return .permission(call: call, interface: interface)
    case EBUSY, EEXIST:
      // These errors also occur if an upper device has a program.
      if let there = try? AttachedXDPProgramInfo.query(interfaceIndex) {
        return there.foreign(interfaceIndex)
      }
    default: break
    }
    return .refused(call: call, interface: interface, mode: mode, errno: -result, detail: detail)
  }
}

/// The interface's name, or `#` and its index.
func interfaceText(_ interfaceIndex: UInt32) -> String {
  knownName(of: interfaceIndex) ?? "#\(interfaceIndex)"
}

/// Returns nil if the interface does not exist, or `#index` if a resource limit prevents the query.
private func knownName(of interfaceIndex: UInt32) -> String? {
  let (name, result) = interfaceName(interfaceIndex)
  return name ?? (limitAdvice(-result) == nil ? nil : "#\(interfaceIndex)")
}

extension cxdp_mode {
  init(_ mode: AttachMode) {
    self =
      switch mode {
      case .native: CXDP_MODE_NATIVE
      case .generic: CXDP_MODE_GENERIC
      }
  }
}
