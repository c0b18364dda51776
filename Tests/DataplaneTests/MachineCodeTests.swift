// SPDX-License-Identifier: Apache-2.0

import Testing

/// Checks that optimised code reachable from the worker loop has no reference counting, allocation,
/// indirect calls or copies of large values.
struct MachineCodeTests {
  /// Symbol prefixes of the functions to traverse: the worker's modules and the C shims.
  private static let ours = [
    // Specialisations of this initialiser are compiled into our binary.
    "$ss11InlineArrayV9repeating",
    "$s9Dataplane", "$s10Forwarding", "$s6Tables", "$s9Telemetry", "$s3XDP", "$s4Wire", "$s4Inet",
    "$s7Sealing", "$s8Watching", "cwatch_", "cintrinsics_", "clinux_", "cxdp_", "cmemif_",
  ]
  /// Permitted external calls: memory operations, system calls, ciphers, DPDK and the stack
  /// protector.
  private static let allowed: Set = [
    "memcpy", "memmove", "memset", "sendto", "write", "epoll_ctl", "epoll_wait",
    "recvmsg", "recvmmsg", "sendmmsg", "setsockopt", "read", "preadv2", "poll", "syscall",
    "clock_gettime", "ioctl", "nanosleep", "sched_yield", "getrusage", "prctl",
    "crypto_stream_salsa20_xor_ic", "crypto_onetimeauth",
    "cciphers_aes256gcm_seal", "cciphers_aes256gcm_open", "cciphers_chacha20poly1305_seal",
    "cciphers_chacha20poly1305_open", "cciphers_seals_short", "cciphers_aes256gcm_seal_short",
    "cdpdk_enter", "cdpdk_receive", "cdpdk_send", "cdpdk_send_pieces",
    "cdpdk_ask_for_kicks", "cdpdk_clear_kicks", "cdpdk_is_quiet",
    "crypto_onetimeauth_verify", "sodium_memzero", "__errno_location", "__stack_chk_fail",
    "cdpdk_holds_frames", "cdpdk_leave",
  ]

  /// The call graphs and listings of weftd that the tests inspect.
  private struct Disassembly {
    let workerLoop: CallGraph
    /// The instructions of each function in `workerLoop`.
    let listings: [String]
    /// The graph of a function that makes an array.
    let allocating: CallGraph

    init() throws {
      let binary = try ReleaseBinary()
      func graph(from part: String) throws -> CallGraph {
        try CallGraph(
          from: try binary.function(containing: part), isOurs: isOurs, allowed: allowed,
          disassembly: binary.disassembly(of:))
      }
      workerLoop = try graph(from: "9Dataplane6WorkerV3run2by")
      listings = try workerLoop.reached.map(binary.disassembly(of:))
      allocating = try graph(from: "9Telemetry12CounterBlockV6values8attempts")
    }
  }

  /// Shared, because reading the program takes many seconds.
  private static let disassembly = Result { try Disassembly() }

  @Test func breathNeitherCountsReferencesNorAllocates() throws {
    let graph = try Self.disassembly.get().workerLoop
    #expect(graph.reached.count > 3, "walked \(graph.reached)")
    #expect(graph.findings.isEmpty)
    // The monitoring path must be covered too, and must not be inlined into the normal path.
    #expect(graph.reached.contains { $0.contains("forwardObserved") }, "walked \(graph.reached)")
  }

  /// The compiler can copy a whole stage or batch in order to pass it to a function that only reads
  /// it. A `mutating` method or an `inout` parameter avoids the copy.
  @Test func workerLoopCopiesNoStageOrBatch() throws {
    let disassembly = try Self.disassembly.get()
    var count = 0
    for (function, listing) in zip(disassembly.workerLoop.reached, disassembly.listings) {
      let lengths = MachineCodeTests.copiedLengths(in: listing)
      #expect(lengths.allSatisfy { $0 <= 4096 }, "\(function) copies \(lengths) bytes")
      count += lengths.count
    }
    #if arch(x86_64)
    #expect(count > 0, "no copy of a constant length was found, so the parser may be outdated")
    #endif
  }

  @Test func onlyConstantLengthsOfCopiesAreFound() {
    let listing = """
      1000:\tmov    $0x6608,%edx
      1005:\tmov    %r13,%rdi
      1008:\tcall   5000 <memcpy@plt>
      100d:\tcall   5000 <memcpy@plt>
      1012:\tmov    $0x2000,%edx
      1017:\tcmovb  %rax,%rdx
      101b:\tcall   5000 <memcpy@plt>
      1020:\tmov    $0x3000,%edx
      1025:\tcall   6000 <memset@plt>
      102a:\tmov    $0x4000,%edx
      102f:\tjmp    7000 <memmove@plt>
      """
    #expect(MachineCodeTests.copiedLengths(in: listing) == [0x6608, 0x4000])
  }

  /// Positive control for the check of allocations.
  @Test func walkerFindsTheAllocationOfAFunctionThatMakesAnArray() throws {
    let graph = try Self.disassembly.get().allocating
    #expect(!graph.findings.isEmpty)
  }

  @Test func walkerFollowsCallsAndJumpsAndNamesTheOffender() {
    let planted = [
      "$s9Dataplane1aF": """
      0000000000001000 <$s9Dataplane1aF>:
          1000:\tcall   2000 <$s6Tables1bF>
          1005:\tje     1010 <$s9Dataplane1aF+0x10>
          1007:\tjmp    *%rax
          1009:\tcall   5000 <memcpy@plt>
          100e:\tud2
      """,
      "$s6Tables1bF": """
      0000000000002000 <$s6Tables1bF>:
          2000:\tmov    %rax,%rdi
          2003:\tjmp    3000 <$s4Wire1cF>
          2008:\tcall   1000 <$s9Dataplane1aF>
      """,
      "$s4Wire1cF": """
      0000000000003000 <$s4Wire1cF>:
          3000:\tcallq  4000 <swift_retain@plt>
          3005:\tcall   *0x20(%rax)
          3008:\tjne    6000 <malloc@plt>
          300a:\tcall   *0x10(%rip)        # 7000 <swift_release@GLIBC>
      """,
    ]
    let graph = CallGraph(
      from: "$s9Dataplane1aF", isOurs: MachineCodeTests.isOurs, allowed: MachineCodeTests.allowed,
      disassembly: { planted[$0] ?? "" })
    #expect(graph.reached == ["$s9Dataplane1aF", "$s6Tables1bF", "$s4Wire1cF"])
    #expect(
      graph.findings.map(\.description)
        == ["swift_retain", "call   *0x20(%rax)", "malloc", "swift_release"].map {
          "$s4Wire1cF calls \($0)"
        })
  }

  /// The constants that `memcpy` and `memmove` get as their third argument on x86-64.
  private static func copiedLengths(in listing: String) -> [Int] {
    var lengths: [Int] = []
    var length: Int?
    for line in listing.split(separator: "\n") {
      if line.hasSuffix(",%edx") || line.hasSuffix(",%rdx") {
        length = line.firstMatch(of: /\tmov +\$0x(\w+),/).flatMap { Int($0.1, radix: 16) }
      } else if line.contains("\tcall") || line.hasSuffix("@plt>") {
        if let length, line.contains("<memcpy@") || line.contains("<memmove@") {
          lengths.append(length)
        }
        length = nil
      }
    }
    return lengths
  }

  private static func isOurs(_ name: String) -> Bool { ours.contains { name.hasPrefix($0) } }
}
