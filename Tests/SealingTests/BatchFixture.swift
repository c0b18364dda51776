// SPDX-License-Identifier: Apache-2.0

@testable import Sealing

/// A batch of packets in one buffer, for encryption or decryption.
struct BatchFixture {
  private(set) var memory: [UInt8] = []
  private(set) var rows: [CryptoBatch.Packet] = []
  private(set) var outcomes: [CryptoBatch.Outcome] = []

  mutating func append(
    _ packet: [UInt8], key: UInt16, formerKey: UInt16 = FrameKeys.none,
    isFragmentable: Bool = false
  ) {
    // A padding byte varies the alignment.
    memory.append(0xDD)
    var row = CryptoBatch.Packet(
      offset: UInt32(memory.count), length: UInt32(packet.count), key: key)
    row.formerKey = formerKey
    row.isFragmentable = isFragmentable
    rows.append(row)
    memory += packet
  }

  mutating func seal(_ keys: FrameKeys) {
    run { batch, span in keys.seal(&batch, in: &span) }
  }

  mutating func open(_ keys: FrameKeys) {
    run { batch, span in keys.open(&batch, in: &span) }
  }

  private mutating func run(_ body: (inout CryptoBatch, inout MutableSpan<UInt8>) -> Void) {
    var batch = CryptoBatch()
    for row in rows { batch.append(row) }
    var span = memory.mutableSpan
    body(&batch, &span)
    outcomes = (0..<batch.count).map { batch.outcome(of: $0) }
  }

  func packet(_ row: Int) -> [UInt8] {
    let start = Int(rows[row].offset)
    return Array(memory[start..<start + Int(rows[row].length)])
  }
}
