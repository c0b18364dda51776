// SPDX-License-Identifier: Apache-2.0

import CLinux
import CXDP
import Glibc
import HostNetwork
import Laboratory

// System call wrappers for these tests. Sound: no pointer outlives its call, and every length
// matches its buffer.

/// A failed system call and its errno.
struct Refusal: Error {
  let call: String
  let number: Int32
}

/// Runs `body` with the current thread in a temporary network namespace.
func inOwnNamespace(_ body: () throws -> Void) throws {
  let original = unsafe open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC)
  guard original >= 0 else { throw Refusal(call: "open", number: errno) }
  defer { close(original) }
  try enterNewNetworkNamespace()
  defer {
    let result = clinux_enter_network_namespace(original)
    precondition(result == 0, "the thread returns to its namespace")
  }
  try body()
}

/// The result of `BPF_PROG_TEST_RUN` on a tc program. Redirects are not performed.
struct ProgramRun {
  /// `TC_ACT_…`.
  enum Action: Int32 {
    case next = -1
    case drop = 2
    case stolen = 4
    case redirect = 7
  }

  let action: Action?
  let frame: [UInt8]
  let mark: UInt32

  /// Runs `program` on a frame received at `interface`. A nonzero `segmentSize` marks a GSO packet.
  init(
    _ program: Int32, _ input: [UInt8], at interface: InterfaceIndex, segmentSize: UInt32 = 0
  ) throws {
    var context = unsafe __sk_buff()
    unsafe context.ifindex = UInt32(interface.rawValue)
    unsafe context.gso_size = segmentSize
    var output = [UInt8](repeating: 0, count: input.count + 256)
    var options = unsafe bpf_test_run_opts()
    let result = unsafe withUnsafeMutableBytes(of: &context) { context in
      unsafe input.withUnsafeBytes { input in
        unsafe output.withUnsafeMutableBytes { output in
          unsafe options.sz = MemoryLayout<bpf_test_run_opts>.size
          unsafe options.data_in = input.baseAddress
          unsafe options.data_size_in = UInt32(input.count)
          unsafe options.data_out = output.baseAddress
          unsafe options.data_size_out = UInt32(output.count)
          unsafe options.ctx_in = UnsafeRawPointer(context.baseAddress)
          unsafe options.ctx_size_in = UInt32(context.count)
          unsafe options.ctx_out = context.baseAddress
          unsafe options.ctx_size_out = UInt32(context.count)
          return unsafe bpf_prog_test_run_opts(program, &options)
        }
      }
    }
    guard result == 0 else { throw Refusal(call: "BPF_PROG_TEST_RUN", number: -result) }
    action = Action(rawValue: Int32(bitPattern: unsafe options.retval))
    output.removeLast(output.count - Int(unsafe options.data_size_out))
    frame = output
    mark = unsafe context.mark
  }
}

/// Sends raw frames through an AF_PACKET socket.
final class RawSender {
  private let descriptor = clinux_open_packet_socket()

  deinit { close(descriptor) }

  func send(_ frame: [UInt8], from interface: InterfaceIndex) throws {
    let result = unsafe clinux_send_packet(descriptor, interface.rawValue, frame, frame.count)
    guard result == 0 else { throw Refusal(call: "sendto", number: -result) }
  }
}
