// SPDX-License-Identifier: Apache-2.0

import CPrograms
import CXDP
package import Forwarding
import Glibc
package import HostNetwork
package import Tables

/// The loaded programs and maps of `bpf/fastpath.bpf.c`.
///
/// Sound: the BPF object is read-only after `init` and closed exactly once, in `deinit`. A
/// `BPFMapHandle` is created only after checking that the kernel's key and value sizes match its
/// types.
@safe
package final class TCPrograms: PuntMemory, @unchecked Sendable {
  enum Program: String {
    /// Runs at the ingress of a container's host-side veth.
    case station = "weft_station"
    /// Consumes punted frames after the workers have received them.
    case puntSink = "weft_detour"
    /// Checks encapsulated packets from the underlay.
    case outer = "weft_outer"
    /// Delivers frames from the decap device's VXLAN interfaces.
    case decapsulated = "weft_opened"
    /// Restores the outer headers of packets that reached a tunnel socket through the host stack.
    case tunnel = "weft_tunnel"
    /// Punts the packets from `tunnel` as if they had arrived on a UDP socket.
    case datagram = "weft_datagram"
    /// Punts datagrams from known hosts before they reach a UDP socket.
    case uplink = "weft_uplink"

    var priority: UInt32 {
      UInt32(self == .uplink ? CTRAFFIC_UPLINK_PRIORITY : CTRAFFIC_PORT_PRIORITY)
    }
  }

  private let bpfObject: OpaquePointer
  /// The state of the punt queues, shared with the programs.
  package let backlogs: AtomicWordsMapping

  var interfaces: BPFMapHandle<UInt32, UInt32> { map("interfaces") }
  var ports: BPFMapHandle<UInt32, cprograms_port> { map("ports") }
  var stations: BPFMapHandle<UInt64, cprograms_station> { map("stations") }
  var paths: BPFMapHandle<UInt32, cprograms_path> { map("ways") }
  var sources: BPFMapHandle<cprograms_source_key, cprograms_source> { map("sources") }
  var ipv6Paths: BPFMapHandle<UInt32, cprograms_ipv6_path> { map("ipv6_ways") }
  var ipv6Sources: BPFMapHandle<cprograms_ipv6_source_key, cprograms_source> { map("ipv6_sources") }
  var addresses: BPFMapHandle<cprograms_overlay_address, UInt32> { map("addresses") }
  var associations: BPFMapHandle<cprograms_security_association, UInt32> { map("associations") }
  var uplinkSources: BPFMapHandle<cprograms_uplink_source, UInt32> { map("uplink_sources") }
  var bigTCP: BPFMapHandle<UInt32, cprograms_big_tcp> { map("big_tcp") }
  var tunnels: BPFMapHandle<UInt32, cprograms_tunnel> { map("tunnels") }
  var guards: BPFMapHandle<UInt32, cprograms_guard> { map("guards") }
  var isolationParameters: BPFMapHandle<UInt32, cprograms_guard_terms> { map("guard_terms") }
  var lease: BPFMapHandle<UInt32, cprograms_lease> { map("lease_2") }
  var tracking: BPFMapHandle<UInt32, cprograms_tracking> { map("tracking") }
  var filtered: BPFMapHandle<UInt32, UInt32> { map("filtered") }
  var targets: BPFMapHandle<UInt64, UInt32> { map("targets") }
  var connections: BPFMapHandle<UInt32, cprograms_connection> { map("connections_1") }
  /// This and `captureRing` are maps of maps, written with the inner map's descriptor.
  var flowTable: BPFMapHandle<UInt32, UInt32> { map("flow_table") }
  var captureRing: BPFMapHandle<UInt32, UInt32> { map("capture_ring") }
  var captureLosses: BPFMapHandle<UInt32, UInt64> { map("capture_losses") }
  /// The descriptor of the capture parameter map, written by `CaptureBuffers`.
  var captureTerms: Int32 { unsafe bpf_object__find_map_fd_by_name(bpfObject, "capture_terms") }

  fileprivate static let silence: Void = ctraffic_silence()

  /// Describes the missing kernel feature, or nil if the newest required one is present.
  package static var lack: String? {
    ctraffic_tells_marks() ? nil : "SO_RCVMARK of Linux 5.19 is missing"
  }

  /// Loads the programs into the kernel, with queues for the workers that run from the start.
  package init(workerCount: Int) throws(HostNetworkError) {
    if let lack = Self.lack {
      throw .system(
        SystemError(call: "setsockopt", errno: ENOPROTOOPT, subject: "the fast path", detail: lack))
    }
    _ = Self.silence
    let file = unsafe cprograms_fastpath()
    let opened = unsafe bpf_object__open_mem(file.bytes, Int(file.size), nil)
    unsafe ctraffic_inherit(opened, "connections_1")
    if let map = unsafe opened.flatMap({ unsafe bpf_object__find_map_by_name($0, "backlogs") }) {
      unsafe bpf_map__set_max_entries(map, bpf_map__max_entries(map) * UInt32(workerCount))
    }
    let result = unsafe opened.map { unsafe bpf_object__load($0) } ?? -errno
    guard let loaded = unsafe opened, result == 0 else {
      unsafe bpf_object__close(opened)
      throw .system(SystemError(call: "bpf", errno: -result, subject: "tc programs"))
    }
    do {
      let map: Int32 = unsafe bpf_object__find_map_fd_by_name(loaded, "backlogs")
      backlogs = try PuntBacklogs.memory(in: .kernel(map), workerCount: workerCount)
    } catch {
      unsafe bpf_object__close(opened)
      throw .system(SystemError(call: error.call, errno: error.number, subject: "a BPF map"))
    }
    unsafe bpfObject = loaded
  }

  deinit { unsafe bpf_object__close(bpfObject) }

  private var addedBacklogs: BPFMapHandle<UInt32, UInt32> { map("added_backlogs") }

  package func addBacklogs(of worker: Int) throws(MemoryError) -> AtomicWordsMapping {
    let map: Int32 = unsafe ctraffic_create_array(
      "worker_backlogs", UInt32(PuntBacklogs.pairLength * 8), 2)
    guard map >= 0 else { throw MemoryError(call: "bpf", number: errno) }
    defer { close(map) }
    guard unsafe bpf_map_update_elem(addedBacklogs.descriptor, [UInt32(worker)], [map], 0) == 0
    else { throw MemoryError(call: "bpf", number: errno) }
    return try PuntBacklogs.memory(in: .kernel(map), workerCount: 1)
  }

  package func removeBacklogs(of worker: Int) { addedBacklogs[UInt32(worker)] = nil }

  func map<Key, Value>(_ name: String) -> BPFMapHandle<Key, Value> {
    let found = unsafe bpf_object__find_map_by_name(bpfObject, name)
    precondition(
      unsafe found != nil && bpf_map__key_size(found) == MemoryLayout<Key>.size
        && bpf_map__value_size(found) == MemoryLayout<Value>.size, "a map as bpf/ declares it")
    return BPFMapHandle(descriptor: unsafe bpf_map__fd(found))
  }

  /// Returns a port's per-CPU counters, or an empty array on failure.
  func counts(of port: UInt32) -> [cprograms_counts] {
    values(of: map("counts"), at: port, zero: cprograms_counts())
  }

  /// The number of frames delivered by the decap device.
  var deliveredCount: UInt64 { values(of: map("opened"), at: 0, zero: UInt64(0)).reduce(0, +) }

  /// Reads an entry of a per-CPU map. The size of `Value` must be a multiple of 8 bytes.
  private func values<Value>(
    of map: BPFMapHandle<UInt32, Value>, at key: UInt32, zero: Value
  ) -> [Value] {
    let count = Int(libbpf_num_possible_cpus())
    guard count > 0 else { return [] }
    var values = [Value](repeating: zero, count: count)
    return unsafe bpf_map_lookup_elem(map.descriptor, [key], &values) == 0 ? values : []
  }

  /// Returns a program's descriptor, valid for the lifetime of `self`.
  func descriptor(of program: Program) -> Int32 {
    unsafe bpf_program__fd(bpf_object__find_program_by_name(bpfObject, program.rawValue))
  }

  /// Attaches a program at tc ingress, where it outlives this process. Returns whether a clsact
  /// qdisc had to be created.
  @discardableResult
  func attach(
    _ program: Program, to index: Int32, named name: String
  ) throws(HostNetworkError) -> Bool {
    let result = ctraffic_attach(index, descriptor(of: program), program.priority)
    guard result < 0 else { return result == 1 }
    let detail: String =
      -result == ENOENT
      ? "the kernel needs the modules sch_ingress and cls_bpf"
      : "Weft's filter takes priority \(program.priority); "
        + "see 'tc filter show dev \(name) ingress'"
    throw .system(SystemError(call: "tc filter", errno: -result, subject: name, detail: detail))
  }

  /// Attaches `bpf/lanes.bpf.c` at the egress of an interface that has an ingress program. Returns
  /// whether that succeeded.
  static func attachLanes(to index: Int32) -> Bool {
    let file = unsafe cprograms_lanes()
    return unsafe ctraffic_attach_egress(index, file.bytes, Int(file.size)) == 0
  }

  /// Whether an interface has one of our programs at the priority of `program`.
  static func isAttached(_ program: Program = .station, to index: Int32) -> Bool {
    ctraffic_is_attached(index, program.priority) == 1
  }

  /// Whether the BPF program with this ID is known not to be Weft's.
  static func isForeign(_ identifier: UInt32) -> Bool {
    let program: Int32 = cxdp_open_program(identifier)
    guard program >= 0 else { return false }
    defer { close(program) }
    var name = [UInt8](repeating: 0, count: 16)
    return unsafe cxdp_copy_program_name(program, &name) >= 0
      && !name.starts(with: CPROGRAMS_NAME_PREFIX.utf8)
  }

  /// Like `detach`, for `Program.uplink`. Leaves an interface without that filter alone.
  static func detachUplink(from index: Int32, withHook: Bool) {
    _ = silence
    if ctraffic_detach_uplink(index) == 0, withHook { ctraffic_remove_idle_hook(index) }
  }

  /// Detaches Weft's filters. If that fails, they pass everything once the lease expires.
  ///
  /// `withHook` also removes the clsact qdisc, unless it has other filters.
  static func detach(from index: Int32, withHook: Bool = false) {
    _ = silence
    ctraffic_detach(index)
    if withHook { ctraffic_remove_idle_hook(index) }
  }
}

/// A typed, non-owning handle to a BPF map. Valid until its `TCPrograms` or descriptor is closed.
struct BPFMapHandle<Key: BitwiseCopyable, Value: BitwiseCopyable> {
  let descriptor: Int32

  fileprivate init(descriptor: Int32) { self.descriptor = descriptor }

  /// Opens a map used by the Weft filter on an interface, whichever process loaded it. Returns nil
  /// unless the name and the key and value sizes match.
  init?(named name: String, at interface: Int32) {
    _ = TCPrograms.silence
    descriptor = unsafe ctraffic_open_map(
      interface, name, UInt32(MemoryLayout<Key>.size), UInt32(MemoryLayout<Value>.size))
    if descriptor < 0 { return nil }
  }

  /// A failed update deletes the entry, so that no stale value remains in effect.
  subscript(key: Key) -> Value? {
    get {
      unsafe withUnsafeTemporaryAllocation(of: Value.self, capacity: 1) { value in
        unsafe bpf_map_lookup_elem(descriptor, [key], value.baseAddress) == 0 ? value[0] : nil
      }
    }
    nonmutating set {
      if let newValue, unsafe bpf_map_update_elem(descriptor, [key], [newValue], 0) == 0 { return }
      unsafe bpf_map_delete_elem(descriptor, [key])
    }
  }
}

extension BPFMapHandle where Key: FixedWidthInteger {
  /// All entries. Those added or removed during the iteration may or may not be included.
  var entries: [Key: Value] {
    var (found, key): ([Key: Value], Key) = ([:], 0)
    var result: Int32 = unsafe bpf_map_get_next_key(descriptor, nil, &key)
    // Bound the loop: the kernel restarts the iteration if the current key is deleted.
    for _ in 0..<1 << 19 {
      guard result == 0 else { break }
      found[key] = self[key]
      result = unsafe bpf_map_get_next_key(descriptor, [key], &key)
    }
    return found
  }
}

extension cprograms_path {
  /// The outer headers.
  var bytes: [UInt8] { unsafe withUnsafeBytes(of: outer) { unsafe Array($0) } }

  /// Copies the outer headers, truncated to the struct's capacity.
  init(outer bytes: [UInt8], lengthMax: Int, copiedClass: UInt8) {
    self.init()
    copied_class = copiedClass
    length_max = UInt16(clamping: lengthMax)
    unsafe withUnsafeMutableBytes(of: &outer) { unsafe $0.copyBytes(from: bytes.prefix($0.count)) }
  }
}

extension cprograms_patterns {
  /// Copies up to `CPROGRAMS_PATTERN_COUNT` patterns.
  init(_ all: [cprograms_pattern]) {
    self.init()
    let taken = all.prefix(Int(CPROGRAMS_PATTERN_COUNT))
    count = UInt64(taken.count)
    unsafe withUnsafeMutableBytes(of: &at) { target in
      unsafe taken.withUnsafeBytes { unsafe target.copyMemory(from: $0) }
    }
  }
}
