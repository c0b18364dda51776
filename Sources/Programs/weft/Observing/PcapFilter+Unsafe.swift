// SPDX-License-Identifier: Apache-2.0

import APICore
import Flows
import Glibc

/// Compiles capture filters with libpcap, which is loaded on demand
/// (docs/internals/decisions/033-flows-and-captures.md).
///
/// Sound: the three functions have had these signatures since libpcap 0.8, and `struct bpf_program`
/// is a count and a pointer to that many 8-byte instructions. libpcap's allocations live until
/// process exit.
enum PcapFilter {
  private typealias OpenFunction = @convention(c) (Int32, Int32) -> OpaquePointer?
  private typealias CompileFunction =
    @convention(c) (OpaquePointer?, UnsafeMutableRawPointer?, UnsafePointer<CChar>?, Int32, UInt32)
    -> Int32
  private typealias ErrorFunction = @convention(c) (OpaquePointer?) -> UnsafePointer<CChar>?

  /// Compiles a filter for Ethernet to classic BPF instructions, each `[code, jt, jf, k]`.
  static func compile(_ text: String) throws(RequestValidationError) -> [[UInt32]] {
    // Debian and its derivatives use the older soname.
    guard
      let library = unsafe dlopen("libpcap.so.1", RTLD_NOW) ?? dlopen("libpcap.so.0.8", RTLD_NOW),
      let open = unsafe unsafeBitCast(dlsym(library, "pcap_open_dead"), to: OpenFunction?.self),
      let compile = unsafe unsafeBitCast(dlsym(library, "pcap_compile"), to: CompileFunction?.self),
      let explain = unsafe unsafeBitCast(dlsym(library, "pcap_geterr"), to: ErrorFunction?.self),
      let handle = unsafe open(1, Int32(CaptureRequest.snapLengthMax))
    else {
      throw RequestValidationError(
        "a filter needs libpcap, which is not installed",
        accepted: "this host the package libpcap0.8 (Debian, Ubuntu) or libpcap, or no filter")
    }
    var program: [UInt] = [0, 0]
    guard unsafe compile(handle, &program, text, 1, .max) == 0 else {
      let reason: String = unsafe explain(handle).map { unsafe String(cString: $0) } ?? ""
      throw RequestValidationError(
        "the filter is wrong (\(reason))", accepted: "one as in pcap-filter(7)")
    }
    let words = unsafe UnsafeBufferPointer<UInt32>(
      start: UnsafePointer(bitPattern: program[1]), count: 2 * Int(program[0] & 0xFFFF_FFFF))
    let all: [UInt32] = unsafe Array(words)
    return stride(from: 0, to: all.count, by: 2).map { (place: Int) -> [UInt32] in
      let head: UInt32 = all[place]
      return [head & 0xFFFF, head >> 16 & 0xFF, head >> 24, all[place + 1]]
    }
  }
}
