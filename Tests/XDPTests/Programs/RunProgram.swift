// SPDX-License-Identifier: Apache-2.0

import CXDP
import Glibc
import XDP

enum XDPVerdict: UInt32 {
  case aborted, drop, pass, transmit, redirect
}

/// The kernel does not run a program on less than an Ethernet header.
let runnableLengthMin = 14

extension XDPProgram {
  /// Runs the program with BPF_PROG_TEST_RUN, by default on loopback queue 0.
  func testRun(
    _ frame: [UInt8], interfaceIndex: UInt32 = 0, queue: UInt32 = 0
  ) throws -> XDPVerdict {
    let (result, verdict) = unsafe frame.withUnsafeBytes { bytes in
      var run = unsafe cxdp_run(
        frame: bytes.baseAddress, size: UInt32(bytes.count), interface: interfaceIndex,
        queue: queue, verdict: 0)
      return unsafe (cxdp_run_program(programDescriptor, &run), XDPVerdict(rawValue: run.verdict))
    }
    guard result >= 0, let verdict else {
      throw TestFailure("the test run of \(frame.count) bytes failed with \(result)")
    }
    return verdict
  }
}

/// An unbound AF_XDP socket with an RX ring. The XSK map accepts it, which suffices to test
/// verdicts.
struct UnboundSocket: ~Copyable {
  let descriptor: CInt

  init() throws {
    let descriptor = try openSocket(Constant.family, SOCK_RAW)
    try setOption(descriptor, Constant.rxRing, [UInt32(64)])
    self.descriptor = descriptor
  }

  deinit { _ = close(descriptor) }

  /// Constants from `linux/if_xdp.h`.
  enum Constant {
    static let family: CInt = 44
    static let level: CInt = 283
    static let mapOffsets: CInt = 1
    static let rxRing: CInt = 2
    static let umem: CInt = 4
    static let fillRing: CInt = 5
    static let completionRing: CInt = 6
    static let fillRingPage = 0x1_0000_0000
    static let copyMode: UInt16 = 2
  }
}

/// Opens a close-on-exec socket, since an inherited AF_XDP socket would stay in the XSK map.
func openSocket(_ family: CInt, _ kind: __socket_type) throws -> CInt {
  let descriptor = socket(family, CInt(kind.rawValue | SOCK_CLOEXEC.rawValue), 0)
  guard descriptor >= 0 else { throw TestFailure.errno("socket(\(family))") }
  return descriptor
}

func setOption(
  _ socket: CInt, _ option: CInt, _ value: [some FixedWidthInteger & BitwiseCopyable]
) throws {
  let result = unsafe value.withUnsafeBytes {
    unsafe setsockopt(
      socket, UnboundSocket.Constant.level, option, $0.baseAddress, socklen_t($0.count))
  }
  guard result == 0 else { throw TestFailure.errno("setsockopt(SOL_XDP, \(option))") }
}
