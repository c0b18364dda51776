// SPDX-License-Identifier: Apache-2.0

internal import CDPDK
internal import Forwarding
internal import Glibc
internal import Inet
internal import Tables

extension Engine {
  /// The path from which libweft-dpdk.so is loaded. The file may not exist.
  public static var dpdkLibraryPath: String {
    var path: [CChar] = Array(repeating: 0, count: Int(PATH_MAX))
    unsafe cdpdk_find(&path)
    return DPDKHandle.text(path)
  }
}

/// A device opened through libweft-dpdk.so. The methods wrap those of `struct weft_dpdk`.
///
/// Proof of safety: the library is never unloaded and retains no pointers except to the workers'
/// frame memory, which outlives all ports. `port` is used under a lock and is nil once closed.
@safe
final class DPDKHandle: @unchecked Sendable {
  /// The device's properties, as reported when it was opened.
  let facts: weft_dpdk_device
  /// Describes the device and, if applicable, why zero-copy is off.
  let summary: String
  private let memberNames: [String]
  private let library: weft_dpdk
  private let lock: Lock<Void> = Lock(())
  /// The C library's handle of the open device; nil once closed.
  private var port: OpaquePointer?

  /// Opens the device, loading the library and initialising DPDK on first use.
  init(_ device: DPDKPort, for request: PortRequest, engine: Engine) throws(EngineFailure) {
    let library = try Self.start(with: device, engine)
    let members: String? = device.bond?.members.map(\.devargs).joined(separator: " ")
    let texts = unsafe [device.name, device.devargs, members].map { text in
      unsafe text.flatMap { unsafe strdup($0) }
    }
    defer { for index in unsafe texts.indices { unsafe free(texts[index]) } }
    let memories: [UnsafeMutablePointer<UInt8>?] = unsafe engine.hosts.map {
      unsafe $0.channels.frames.base.assumingMemoryBound(to: UInt8.self)
    }
    var (facts, sentence) = (weft_dpdk_device(), Self.room)
    let port: OpaquePointer? = unsafe memories.withUnsafeBufferPointer { memories in
      var wanted = unsafe weft_dpdk_request(
        name: texts[0], devargs: texts[1], memories: memories.baseAddress,
        frame_length_max: UInt32(clamping: request.frameLengthMax),
        is_underlay: request.kind == .underlay, mac: device.mac?.bits ?? 0, members: texts[2],
        uses_lacp: device.bond?.mode == .lacp, vlan: request.tag)
      return unsafe library.open(&wanted, &facts, &sentence)
    }
    guard unsafe port != nil else { throw EngineFailure(Self.text(sentence)) }
    self.library = library
    unsafe self.port = port
    self.facts = facts
    memberNames = device.bond?.members.map(\.name) ?? []
    summary = Self.text(sentence)
  }

  /// Loads the library and initialises DPDK, unless that is done.
  static func start(
    with device: DPDKPort, _ engine: Engine
  ) throws(EngineFailure)
    -> weft_dpdk
  {
    var sentence: [CChar] = room
    guard let library = unsafe cdpdk_load(&sentence)?.pointee else {
      throw EngineFailure(text(sentence))
    }
    let options: DPDKOptions = engine.options.dpdk
    let cores: [UInt32] = engine.options.cores.map { UInt32(clamping: $0) }
    let own: [String] = (device.bond?.members ?? [device]).map(\.name)
    let names: String = Set(options.deviceNames + own).sorted().joined(separator: " ")
    let isStarted: Bool = unsafe cores.withUnsafeBufferPointer { cores in
      unsafe names.withCString { names in
        var wanted = unsafe weft_dpdk_options(
          cores: cores.baseAddress, worker_count: UInt32(cores.count),
          chunk_count: UInt32(clamping: engine.options.frameCount), device_names: names,
          memory_mebibytes: UInt32(clamping: options.memoryMebibytes ?? 0),
          huge_pages: options.usesHugePages.map { $0 ? 1 : 0 } ?? -1,
          allows_zero_copy: options.allowsZeroCopy,
          member_count: UInt32(clamping: options.bondMemberCount))
        return unsafe library.initialise(&wanted, &sentence)
      }
    }
    guard isStarted else { throw EngineFailure(text(sentence)) }
    return library
  }

  static var room: [CChar] { Array(repeating: 0, count: Int(WEFT_DPDK_SENTENCE_LENGTH)) }

  static func text(_ sentence: [CChar]) -> String {
    String(decoding: sentence.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }

  /// Calls `body` under the lock, unless the device is closed.
  private func withPort(_ body: (OpaquePointer) -> Void) {
    lock.withLock { _ in
      if let port = unsafe port { unsafe body(port) }
    }
  }

  /// Creates a worker queue that is valid until `close`. Returns nil if the device is closed.
  func makeQueue(_ number: Int, isUnderlay: Bool) -> QueueMemory<DPDKQueue>? {
    var made: QueueMemory<DPDKQueue>?
    unsafe withPort { port in
      guard let queue = unsafe library.queue(port, UInt32(number)) else { return }
      made = QueueMemory(unsafe DPDKQueue(queue, isUnderlay: isUnderlay, takesGSO: false))
    }
    return made
  }

  func drain(queue number: Int) {
    unsafe withPort { _ = unsafe library.drain(library.queue($0, UInt32(number))) }
  }

  func start() throws(EngineFailure) { try unsafe change(by: library.start) }

  /// No worker may be polling the device.
  func reset() throws(EngineFailure) { try unsafe change(by: library.reset) }

  private func change(
    by call: @convention(c) (OpaquePointer?, UnsafeMutablePointer<CChar>?) -> Bool
  ) throws(EngineFailure) {
    var (isDone, sentence): (Bool, [CChar]) = (false, Self.room)
    unsafe withPort { isDone = unsafe call($0, &sentence) }
    guard isDone else { throw EngineFailure(Self.text(sentence)) }
  }

  var link: weft_dpdk_link {
    var link = weft_dpdk_link()
    unsafe withPort { unsafe library.link($0, &link) }
    return link
  }

  func admit(_ isAdmitted: Bool, epoch: UInt32) {
    unsafe withPort { unsafe library.admit($0, epoch, isAdmitted) }
  }

  var losses: KernelDrops {
    var (losses, drops) = (weft_dpdk_losses(), KernelDrops())
    unsafe withPort { unsafe library.losses($0, &losses) }
    (drops.receiveRingFull, drops.fillRingEmpty) = (losses.ring_full, losses.no_buffer)
    (drops.receiveDropped, drops.transmitDropped) = (losses.receive_errors, losses.transmit_errors)
    return drops
  }

  /// Empty unless the device is a bond.
  var members: [BondMemberStatus] {
    memberNames.enumerated().map { number, name in
      var (found, sentence) = (weft_dpdk_member_missing, Self.room)
      unsafe withPort { found = unsafe library.member($0, UInt32(number), &sentence) }
      let state: BondMemberStatus.State =
        switch found {
        case weft_dpdk_member_down: .down
        case weft_dpdk_member_negotiating: .negotiating
        case weft_dpdk_member_backup: .backup
        case weft_dpdk_member_active: .active
        default: .missing
        }
      return BondMemberStatus(
        device: name, state: state, reason: state == .missing ? Self.text(sentence) : nil)
    }
  }

  /// Releases the device. No worker may be polling it.
  func close() {
    unsafe withPort { port in
      unsafe library.close(port)
      unsafe self.port = nil
    }
  }
}
