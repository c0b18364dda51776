// SPDX-License-Identifier: Apache-2.0

internal import CPrograms
internal import CXDP
internal import Glibc

// Pointer-free wrappers for libbpf calls.
//
// Unsafe here: pointers to local values, which C uses only during the call; C strings, which are
// copied immediately; and the embedded BPF objects, which are constants of the executable.

/// A BPF map with 32-bit values. `Key` must match the layout in the map's definition.
struct BPFMap<Key: BitwiseCopyable> {
  let descriptor: CInt
  /// Used in error messages.
  let name: String

  /// Inserts or replaces an entry. `call` describes the operation for errors.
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

  /// Removes an entry if it exists.
  func remove(_ key: Key, _ call: @autoclosure () -> String) throws(ProgramError) {
    let result = unsafe withUnsafeBytes(of: key) { key in
      unsafe cxdp_remove_entry(descriptor, key.baseAddress)
    }
    guard result >= 0 || result == -ENOENT else { throw failure(call(), result) }
  }

  /// Lists the keys. `blank` is an arbitrary placeholder.
  ///
  /// Concurrent changes can cause duplicates.
  func keys(capacity: Int, blank: Key) throws(ProgramError) -> [Key] {
    var found: [Key] = []
    var key = blank
    var result = unsafe withUnsafeMutableBytes(of: &key) { key in
      unsafe cxdp_next_key(descriptor, nil, key.baseAddress)
    }
    // Bounded, because iteration restarts if the current key is deleted concurrently.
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

  /// Returns the first entry of a per-CPU counter map, summed over all CPUs.
  func sum() throws(ProgramError) -> UInt64 {
    var sum: UInt64 = 0
    let result = unsafe cxdp_sum_counter(descriptor, &sum)
    guard result >= 0 else { throw failure("reading", result) }
    return sum
  }

  private func failure(_ call: String, _ result: CInt) -> ProgramError {
    guard result != -EPERM, result != -EACCES else {
      return .permission(call: "\(call) in the BPF map '\(name)'")
    }
    return .map(call: call, map: name, errno: -result)
  }
}

extension ProgramKind {
  /// Loads the embedded BPF object. Returns the result code and descriptors that the caller owns.
  func load(
    isMultiBuffer: Bool, map: String, securityMap: String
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
          return isMultiBuffer
            ? unsafe cxdp_load_program(&object, &loaded)
            : unsafe cxdp_load_program_for_whole_frames(&object, &loaded)
        }
      }
    }
    return (result, loaded)
  }
}

/// Queries an interface's XDP program. The ID is 0 if there is none.
func queryProgram(of interfaceIndex: UInt32) -> (result: CInt, attached: cxdp_attached) {
  var attached = cxdp_attached()
  let result = unsafe cxdp_query_program(interfaceIndex, &attached)
  return (result, attached)
}

// MARK: Strings

/// Returns a program's name, or nil and a negative errno.
func programName(_ descriptor: CInt) -> (name: String?, result: CInt) {
  unsafe copyName { unsafe cxdp_copy_program_name(descriptor, $0) }
}

/// Returns an interface's name, or nil and a negative errno.
func interfaceName(_ index: UInt32) -> (name: String?, result: CInt) {
  unsafe copyName { unsafe cxdp_copy_interface_name(index, $0) }
}

/// Provides a buffer in which a C function writes a name of up to 15 characters.
private func copyName(
  _ write: (UnsafeMutablePointer<CChar>) -> CInt
) -> (name: String?, result: CInt) {
  unsafe withUnsafeTemporaryAllocation(of: CChar.self, capacity: 16) { buffer in
    guard let name = buffer.baseAddress else { return (nil, -ENOMEM) }
    let result = unsafe write(name)
    return (result >= 0 ? unsafe String(cString: name) : nil, result)
  }
}

/// Returns the libbpf and kernel messages of the last failed call as one line, possibly empty.
func lastWarnings() -> String {
  let lines = unsafe String(cString: cxdp_warnings()).split(separator: "\n")
  return lines.map { line in
    ["libbpf: ", "Kernel error message: "].reduce(line) { rest, prefix in
      rest.hasPrefix(prefix) ? rest.dropFirst(prefix.count) : rest
    }
  }.joined(separator: "; ")
}

/// Formats an errno like `EBUSY: Device or resource busy`, with optional detail.
struct ErrorText: CustomStringConvertible {
  let description: String

  init(_ number: CInt, _ detail: String = "") {
    let name = unsafe String(cString: cxdp_error_name(number))
    let text = unsafe String(cString: cxdp_error_text(number))
    description = "\(name): \(text)" + (detail.isEmpty ? "" : "; \(detail)")
  }
}

public func errorText(_ number: CInt) -> String { unsafe String(cString: strerror(number)) }
