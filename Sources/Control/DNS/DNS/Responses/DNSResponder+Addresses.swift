// SPDX-License-Identifier: Apache-2.0

import Inet

// Addresses are ordered in place in the response buffer, without allocating.
extension DNSResponder {
  mutating func addAddresses(
    _ record: PackedRecord, _ selection: ClientVisibleAddresses, _ zone: DNSZone,
    to draft: inout ResponseBuilder, _ memory: inout MutableSpan<UInt8>
  ) {
    draft.beginAddresses(zone.timeToLive, in: selection.isIPv6 ? zone.ipv6Prefix : nil)
    if let own: IPv4Address = selection.own { return draft.addAddress(own.bits, &memory) }
    switch BalancingPolicy(number: record.balancing) ?? .random {
    case .random: shuffle(record, selection, localOnly: false, to: &draft, &memory)
    case .localFirst:
      let hasLocal = (0..<record.count).contains {
        record.isLocal($0) && selection.contains($0, of: record)
      }
      shuffle(record, selection, localOnly: hasLocal, to: &draft, &memory)
    case .roundRobin:
      let turn = Int(record.hash >> 12 & 1023)
      let first = place(rotationCounters[turn], of: record, selection)
      rotationCounters[turn] &+= 1
      for index in 0..<record.count {
        let place = (first + index) % record.count
        guard selection.contains(place, of: record) else { continue }
        draft.addAddress(record.address(place), &memory)
      }
    case .weighted: draft.addAddress(record.address(choice(of: record, selection)), &memory)
    }
  }

  /// Returns the record index of the `number`th selected address, wrapping around.
  private func place(
    _ number: UInt32, of record: PackedRecord, _ selection: ClientVisibleAddresses
  ) -> Int {
    let count: Int = (0..<record.count).count { selection.contains($0, of: record) }
    var rest: Int = Int(number) % max(1, count)
    for index in 0..<record.count where selection.contains(index, of: record) {
      if rest == 0 { return index }
      rest -= 1
    }
    return 0
  }

  /// Writes the addresses in uniformly random order, by an inside-out Fisher-Yates shuffle that
  /// becomes reservoir sampling once the response is full.
  private mutating func shuffle(
    _ record: PackedRecord, _ selection: ClientVisibleAddresses, localOnly: Bool,
    to draft: inout ResponseBuilder, _ memory: inout MutableSpan<UInt8>
  ) {
    var seen: UInt32 = 0
    for index in 0..<record.count where !localOnly || record.isLocal(index) {
      guard selection.contains(index, of: record) else { continue }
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

  /// Returns the index of an address chosen at random in proportion to its weight.
  private mutating func choice(of record: PackedRecord, _ selection: ClientVisibleAddresses) -> Int
  {
    var total: UInt32 = 0
    for index in 0..<record.count where selection.contains(index, of: record) {
      total += record.weight(index)
    }
    guard total > 0 else { return place(random.number(below: .max), of: record, selection) }
    var rest = random.number(below: total)
    for index in 0..<record.count where selection.contains(index, of: record) {
      let weight = record.weight(index)
      if rest < weight { return index }
      rest -= weight
    }
    return 0
  }
}

// Accessors for the fields packed into `NameAddress.word`.
extension PackedRecord {
  func address(_ index: Int) -> UInt32 { UInt32(truncatingIfNeeded: words[first + index]) }

  func scope(_ index: Int) -> NameAddress.Scope {
    NameAddress.Scope(rawValue: words[first + index] >> 49 & 3) ?? .network
  }

  func isRetained(_ index: Int) -> Bool { words[first + index] >> 51 & 1 == 1 }

  /// The same for all addresses of a name.
  var needsFullName: Bool { kind == .addresses && words[first] >> 52 & 1 == 1 }

  func isPreferred(_ index: Int, by client: DNSClientProfile) -> Bool {
    let length = UInt8(truncatingIfNeeded: words[first + index] >> 56)
    return length != 0 && client.isInNetwork(of: address(index), length: length)
  }

  fileprivate func weight(_ index: Int) -> UInt32 { UInt32(words[first + index] >> 32 & 0xFFFF) }

  fileprivate func isLocal(_ index: Int) -> Bool { words[first + index] >> 48 & 1 == 1 }
}

/// A fast, non-cryptographic random number generator (SplitMix64).
struct ShuffleGenerator: Sendable {
  var state: UInt64

  mutating func number(below bound: UInt32) -> UInt32 {
    state &+= 0x9E37_79B9_7F4A_7C15
    var mixed = state
    mixed = (mixed ^ mixed >> 30) &* 0xBF58_476D_1CE4_E5B9
    mixed = (mixed ^ mixed >> 27) &* 0x94D0_49BB_1331_11EB
    return UInt32(truncatingIfNeeded: ((mixed >> 32) &* UInt64(bound)) >> 32)
  }
}
