// SPDX-License-Identifier: Apache-2.0

import Glibc
import Testing

@testable import Sealing

@Suite struct ReleasedKeyTests {
  private static let kinds = PacketKind.sleeve.filter { $0.suite != .secretbox }

  /// Passes the keys through a file, as a handover does.
  private func passed(_ keys: [FrameKey]) throws -> [FrameKey] {
    var read: FrameKeyArchive?
    let isWritten = FrameKeyArchive(keys: keys, attachment: [1, 2, 3]).write {
      read = FrameKeyArchive(taking: $0)
      #expect(FrameKeyArchive(taking: $0) == nil)
    }
    #expect(isWritten && read?.attachment == [1, 2, 3])
    return try #require(read).keys
  }

  private func receiveKey(_ kind: PacketKind) throws -> FrameKey {
    kind.key(
      isEncrypting: false, identifier: 5, session: try sessionKey(Array(0..<32)), nonce: 0x40)
  }

  @Test(arguments: kinds)
  func theSuccessorGoesOnWithTheNextNumber(kind: PacketKind) throws {
    let ends = try PacketEnds(kind)
    for isFragmentable in [false, false, true] {
      let packet = try #require(ends.seal([1], isFragmentable: isFragmentable))
      #expect(ends.open(packet).outcome == .done)
    }
    let released = try #require(ends.keys.release(ends.key, at: ends.sealing))
    #expect(ends.seal([1]) == nil && ends.seal([1], isFragmentable: true) == nil)
    let successor = FrameKeys()
    let place = try #require(successor.add(try passed([released])[0]))
    for (isFragmentable, number) in [(false, 2), (true, 1)] {
      let packet = successor.seal(kind.packet([9]), key: place, isFragmentable: isFragmentable)
        .packet
      #expect(packet[13] == number && ends.open(packet).outcome == .done)
    }
  }

  @Test(arguments: kinds, [0, 15, 16, 17, 16_383, 16_384, 40_000] as [UInt64])
  func theSuccessorAcceptsNoEarlierPacket(kind: PacketKind, last: UInt64) throws {
    let ends = try PacketEnds(kind)
    #expect(ends.open(try ends.seal([1], number: last)).outcome == .done)
    var key = try #require(ends.keys.release(try receiveKey(kind), at: ends.opening))
    // The first successor is replaced before any packet arrives.
    let (first, second) = (FrameKeys(), FrameKeys())
    key = try passed([key])[0]
    let firstPlace = try #require(first.add(key))
    key = try #require(first.release(key, at: firstPlace))
    key = try passed([key])[0]
    let place = try #require(second.add(key))
    for number in [0, last / 2, max(last, 16) - 16, max(last, 1) - 1, last] {
      #expect(second.open(try ends.seal([1], number: number), key: place).outcome == .replayed)
    }
    for number in [last + 17, last + 1, last + 16] {
      #expect(second.open(try ends.seal([1], number: number), key: place).outcome == .done)
    }
    let other = try ends.seal([1], number: 0, isFragmentable: true)
    #expect(second.open(other, key: place).outcome == .done)
  }

  @Test func aKeyThatWorkersAreUsingRepeatsNoNumber() async throws {
    let ends = try PacketEnds(.chachaSleeve)
    let results = await withTaskGroup(of: (sealed: UInt64, first: UInt64?).self) { group in
      for worker in 0..<3 {
        group.addTask {
          var (count, first): (UInt64, UInt64?) = (0, nil)
          while count < 100_000, ends.seal([1]) != nil {
            count += 1
            guard worker == 0, count == 500 else { continue }
            first = ends.keys.release(ends.key, at: ends.sealing)?.firstNumbers?[0]
          }
          return (count, first)
        }
      }
      return await group.reduce(into: []) { $0.append($1) }
    }
    #expect(results.compactMap(\.first) == [results.map(\.sealed).reduce(0, +)])
  }

  @Test func onlyAnInstalledSleeveKeyWithAnIdentifierIsPassed() throws {
    for kind in [PacketKind.secretbox, .chachaESP] {
      let ends = try PacketEnds(kind)
      #expect(ends.keys.release(ends.key, at: ends.sealing) == nil && ends.seal([1, 2]) != nil)
    }
    let ends = try PacketEnds(.chachaSleeve)
    #expect(ends.keys.release(ends.key, at: ends.opening) == nil)
    #expect(!FrameKeyArchive(keys: [ends.key], attachment: []).write { _ in Issue.record() })
  }

  @Test(arguments: [0, 15, 16, 559, 560, 595])
  func aShortFileGivesNoKeys(length: Int) throws {
    let ends = try PacketEnds(.chachaSleeve)
    let key = try #require(ends.keys.release(ends.key, at: ends.sealing))
    let isWritten = FrameKeyArchive(keys: [key], attachment: []).write {
      #expect(ftruncate($0, length) == 0 && FrameKeyArchive(taking: $0) == nil)
    }
    #expect(isWritten)
  }
}
