// SPDX-License-Identifier: Apache-2.0

internal import CXDP
internal import Glibc

/// The program that an interface has.
struct InterfaceProgram {
  /// The kernel's id of the program.
  let identifier: UInt32

  /// Nil if it runs in the card or in several modes at once, which ours never do.
  let mode: AttachMode?

  /// At most 15 characters; empty if it cannot be read.
  let name: String

  /// Whether the name is one of ours, whichever process attached it.
  var isOwn: Bool { name.hasPrefix(ProgramKind.namePrefix) && mode != nil }

  /// Asks the kernel; nil if the interface has no program.
  static func query(_ interfaceIndex: UInt32) throws(AttachError) -> InterfaceProgram? {
    let call = AttachCall("looking for an XDP program", interfaceIndex, .native)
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
    return InterfaceProgram(identifier: attached.id, mode: mode, name: name)
  }

  /// The error for an interface that has this program.
  func foreign(_ interfaceIndex: UInt32) -> AttachError {
    .foreignProgram(interface: interfaceText(interfaceIndex), id: identifier, name: name)
  }

  /// Takes this very program off, unless another one has come in its place.
  func detach(_ interfaceIndex: UInt32) throws(AttachError) {
    guard let mode else { throw foreign(interfaceIndex) }
    let program = cxdp_open_program(identifier)
    // Nobody holds it any more, so it is not attached either.
    guard program != -ENOENT else { return }
    let call = AttachCall("detaching", interfaceIndex, mode)
    guard program >= 0 else { throw call.failed(program) }
    defer { _ = close(program) }
    let result = cxdp_detach_program(interfaceIndex, program, cxdp_mode(mode))
    guard result >= 0 || result == -ENODEV else { throw call.failed(result) }
  }

  private static func programName(
    _ identifier: UInt32, _ call: AttachCall
  ) throws(AttachError) -> String {
    let program = cxdp_open_program(identifier)
    guard program >= 0 else { return try unknownName(program, call) }
    defer { _ = close(program) }
    let (name, result) = XDP.programName(program)
    if let name { return name }
    return try unknownName(result, call)
  }

  /// No name, unless it is only for now that it cannot be read: without its name a program of ours
  /// would be taken for another's.
  private static func unknownName(
    _ result: CInt, _ call: AttachCall
  ) throws(AttachError) -> String {
    guard limitAdvice(-result) == nil else { throw call.failed(result) }
    return ""
  }
}

/// A call about one interface, for the error if it fails.
struct AttachCall {
  let call: String
  let interfaceIndex: UInt32
  let mode: AttachMode

  init(_ call: String, _ interfaceIndex: UInt32, _ mode: AttachMode) {
    self.call = call
    self.interfaceIndex = interfaceIndex
    self.mode = mode
  }

  /// Tells errors apart by what the user can do; `result` is the negative errno of the last call.
  func failed(_ result: CInt) -> AttachError {
    let detail = lastWarnings()
    guard let interface = knownName(of: interfaceIndex) else {
      return .noInterface(index: interfaceIndex)
    }
    switch -result {
    case EPERM, EACCES:
      return .permission(call: call, interface: interface)
    case EBUSY, EEXIST:
      // Also what the kernel says if a device above the interface has a program.
      if let there = try? InterfaceProgram.query(interfaceIndex) {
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

/// Nil if there is none; one whose name cannot be asked for now is there nevertheless.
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
