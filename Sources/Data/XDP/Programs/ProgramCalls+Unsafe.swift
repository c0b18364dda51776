// SPDX-License-Identifier: Apache-2.0

internal import CPrograms
internal import CXDP
internal import Glibc

// What libbpf and the kernel are asked about programs, without a pointer for whoever asks.
//
// Unsafe here: pointers to local values that C reads or fills in during the call and does not keep;
// texts that C hands out, which are copied at once; the embedded objects' bytes, which are
// constants of the executable.

/// A BPF map whose values have 32 bits; `Key` is laid out as the map's definition says.
struct BPFMap<Key: BitwiseCopyable> {
  let descriptor: CInt
  /// For errors.
  let name: String

  /// Adds an entry, or replaces it; `call` says what is done, for the error.
  func set(
    _ value: UInt32, for key: Key, _ call: @autoclosure () -> String
  ) throws(ProgramError) {
    let result = unsafe withUnsafeBytes(of: key) { key in
      unsafe withUnsafeBytes(of: value) { value in
        unsafe cxdp_set_entry(descriptor, key.baseAddress, value.baseAddress)
      }
    }
    guard result >= 0 else { throw failure(call(), result) }
  }

  /// Takes an entry out; that there is none is no error.
  func remove(_ key: Key, _ call: @autoclosure () -> String) throws(ProgramError) {
    let result = unsafe withUnsafeBytes(of: key) { key in
      unsafe cxdp_remove_entry(descriptor, key.baseAddress)
    }
    guard result >= 0 || result == -ENOENT else { throw failure(call(), result) }
  }

  /// The keys of a map with room for `capacity`; `blank` is any key.
  ///
  /// Some come twice if somebody else changes the map meanwhile.
  func keys(capacity: Int, blank: Key) throws(ProgramError) -> [Key] {
    var found: [Key] = []
    var key = blank
    var result = unsafe withUnsafeMutableBytes(of: &key) { key in
      unsafe cxdp_next_key(descriptor, nil, key.baseAddress)
    }
    // Bounded, as the walk begins anew if somebody else takes the last key away meanwhile.
    while result >= 0, found.count < 2 * capacity {
      found.append(key)
      var next = blank
      result = unsafe withUnsafeBytes(of: key) { key in
        unsafe withUnsafeMutableBytes(of: &next) { next in
          unsafe cxdp_next_key(descriptor, key.baseAddress, next.baseAddress)
        }
      }
      key = next
    }
    guard result >= 0 || result == -ENOENT else { throw failure("listing", result) }
    return found
  }

  /// The sum over all CPUs of the first entry of a map of counters.
  func sum() throws(ProgramError) -> UInt64 {
    var sum: UInt64 = 0
    let result = unsafe cxdp_sum_counter(descriptor, &sum)
    guard result >= 0 else { throw failure("reading", result) }
    return sum
  }

  /// The error of a call; `result` is its negative errno.
  private func failure(_ call: String, _ result: CInt) -> ProgramError {
    guard result != -EPERM, result != -EACCES else {
      return .permission(call: "\(call) in the BPF map '\(name)'")
    }
    return .map(call: call, map: name, errno: -result)
  }
}

extension ProgramKind {
  /// Loads the embedded object of this kind; gives what the call returned, and descriptors, which
  /// are the caller's.
  func load(
    isMultiPiece: Bool, map: String, securityMap: String
  ) -> (result: CInt, loaded: cxdp_program) {
    let embedded =
      switch self {
      case .underlay: unsafe cprograms_underlay()
      case .port: unsafe cprograms_port()
      }
    var loaded = cxdp_program()
    let result = unsafe programName.withCString { program in
      unsafe map.withCString { map in
        unsafe securityMap.withCString { security in
          var object = unsafe cxdp_object(
            bytes: embedded.bytes, size: embedded.size, program: program, map: map,
            second_map: self == .underlay ? security : nil)
          return isMultiPiece
            ? unsafe cxdp_load_program(&object, &loaded)
            : unsafe cxdp_load_program_for_whole_frames(&object, &loaded)
        }
      }
    }
    return (result, loaded)
  }
}

/// Asks which program an interface has; its id is 0 if there is none.
func queryProgram(of interfaceIndex: UInt32) -> (result: CInt, attached: cxdp_attached) {
  var attached = cxdp_attached()
  let result = unsafe cxdp_query_program(interfaceIndex, &attached)
  return (result, attached)
}

// MARK: Texts

/// The name of a program, or nil and what the call returned.
func programName(_ descriptor: CInt) -> (name: String?, result: CInt) {
  unsafe copyName { unsafe cxdp_copy_program_name(descriptor, $0) }
}

/// The name of an interface, or nil and what the call returned.
func interfaceName(_ index: UInt32) -> (name: String?, result: CInt) {
  unsafe copyName { unsafe cxdp_copy_interface_name(index, $0) }
}

/// Has C write a name of at most 15 characters.
private func copyName(
  _ write: (UnsafeMutablePointer<CChar>) -> CInt
) -> (name: String?, result: CInt) {
  unsafe withUnsafeTemporaryAllocation(of: CChar.self, capacity: 16) { buffer in
    guard let name = buffer.baseAddress else { return (nil, -ENOMEM) }
    let result = unsafe write(name)
    return (result >= 0 ? unsafe String(cString: name) : nil, result)
  }
}

/// What libbpf and the kernel said about the call that just failed, on one line; may be empty.
func lastWarnings() -> String {
  let lines = unsafe String(cString: cxdp_warnings()).split(separator: "\n")
  return lines.map { line in
    ["libbpf: ", "Kernel error message: "].reduce(line) { rest, prefix in
      rest.hasPrefix(prefix) ? rest.dropFirst(prefix.count) : rest
    }
  }.joined(separator: "; ")
}

/// An errno as people read it: `EBUSY: Device or resource busy`, with what else is known.
struct ErrorText: CustomStringConvertible {
  let description: String

  init(_ number: CInt, _ detail: String = "") {
    let name = unsafe String(cString: cxdp_error_name(number))
    let text = unsafe String(cString: cxdp_error_text(number))
    description = "\(name): \(text)" + (detail.isEmpty ? "" : "; \(detail)")
  }
}

/// The text of an errno.
public func errorText(_ number: CInt) -> String { unsafe String(cString: strerror(number)) }
