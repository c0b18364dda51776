// SPDX-License-Identifier: Apache-2.0

// The order of a name's addresses is made where they are written: no list is needed.
extension NameResponder {
  mutating func addAddresses(
    _ record: PackedRecord, _ zone: NameZone, to draft: inout AnswerDraft,
    _ memory: inout MutableSpan<UInt8>
  ) {
    draft.beginAddresses(zone.timeToLive)
    switch Balancing(number: record.balancing) ?? .random {
    case .random: shuffle(record, localOnly: false, to: &draft, &memory)
    case .localFirst:
      let hasLocal = (0..<record.count).contains { record.isLocal($0) }
      shuffle(record, localOnly: hasLocal, to: &draft, &memory)
    case .roundRobin:
      let turn = Int(record.hash >> 12 & 1023)
      let first = Int(turns[turn]) % max(1, record.count)
      turns[turn] &+= 1
      for index in 0..<record.count {
        let place = first + index
        draft.addAddress(
          record.address(place < record.count ? place : place - record.count), &memory)
      }
    case .weighted: draft.addAddress(record.address(choice(of: record)), &memory)
    }
  }

  /// Writes the addresses in an order of which each has the same chance.
  ///
  /// Each one is put in a random place among those before it. Once there is no more room, it takes
  /// another one's place with the chance that it has to be among those that are given.
  private mutating func shuffle(
    _ record: PackedRecord, localOnly: Bool, to draft: inout AnswerDraft,
    _ memory: inout MutableSpan<UInt8>
  ) {
    var seen: UInt32 = 0
    for index in 0..<record.count where !localOnly || record.isLocal(index) {
      seen += 1
      let place = Int(random.number(below: seen))
      let address = record.address(index)
      guard place < Int(draft.answerCount) else {
        draft.addAddress(address, &memory)
        continue
      }
      let offset = draft.addressOffset(place)
      draft.addAddress(memory.loadUInt32(at: offset), &memory)
      memory.store(address, at: offset)
    }
  }

  /// Draws one of the addresses, each with a chance in proportion to its weight.
  private mutating func choice(of record: PackedRecord) -> Int {
    let total = (0..<record.count).reduce(0 as UInt32) { $0 + record.weight($1) }
    guard total > 0 else { return Int(random.number(below: UInt32(max(1, record.count)))) }
    var rest = random.number(below: total)
    for index in 0..<record.count {
      let weight = record.weight(index)
      if rest < weight { return index }
      rest -= weight
    }
    return 0
  }
}

extension PackedRecord {
  fileprivate func address(_ index: Int) -> UInt32 {
    UInt32(truncatingIfNeeded: words[first + index])
  }

  fileprivate func weight(_ index: Int) -> UInt32 { UInt32(words[first + index] >> 32 & 0xFFFF) }

  fileprivate func isLocal(_ index: Int) -> Bool { words[first + index] >> 48 & 1 == 1 }
}

/// Random numbers for orders, quick and no secret (SplitMix64).
struct AnswerRandom: Sendable {
  var state: UInt64

  /// A number below `bound`, which is above 0.
  mutating func number(below bound: UInt32) -> UInt32 {
    state &+= 0x9E37_79B9_7F4A_7C15
    var mixed = state
    mixed = (mixed ^ mixed >> 30) &* 0xBF58_476D_1CE4_E5B9
    mixed = (mixed ^ mixed >> 27) &* 0x94D0_49BB_1331_11EB
    return UInt32(truncatingIfNeeded: ((mixed >> 32) &* UInt64(bound)) >> 32)
  }
}
