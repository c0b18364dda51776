// SPDX-License-Identifier: Apache-2.0

import Inet

/// The set of free addresses, as sorted ranges. They are stored in bounded chunks, so an update
/// moves at most a few kilobytes.
struct FreeAddressRanges: Sendable {
  /// Non-empty chunks of ranges, sorted within and across chunks.
  private var pieces: [[AddressRange]] = []

  private static let pieceLengthMax = 256

  private struct Position {
    var piece: Int
    var index: Int
  }

  var ranges: [AddressRange] { Array(pieces.joined()) }

  // MARK: Queries

  /// Finds the first range that ends after `address`, or else the end position.
  private func place(endingAfter address: UInt32) -> Position {
    let piece: Int = pieces.partitionPoint { $0[$0.count - 1].end <= address }
    guard piece < pieces.count else { return Position(piece: piece, index: 0) }
    return Position(piece: piece, index: pieces[piece].partitionPoint { $0.end <= address })
  }

  func contains(_ address: UInt32) -> Bool { range(containing: address) != nil }

  func range(containing address: UInt32) -> AddressRange? {
    let place = place(endingAfter: address)
    guard place.piece < pieces.count else { return nil }
    let range: AddressRange = pieces[place.piece][place.index]
    return range.start <= address ? range : nil
  }

  func lowest(in range: AddressRange) -> UInt32? {
    guard !range.isEmpty else { return nil }
    let place = place(endingAfter: range.start)
    guard place.piece < pieces.count else { return nil }
    let address = max(range.start, pieces[place.piece][place.index].start)
    return address < range.end ? address : nil
  }

  /// Calls `body` with each free part of `range`, in ascending order.
  func forEach(in range: AddressRange, _ body: (AddressRange) -> Void) {
    guard !range.isEmpty else { return }
    var place = place(endingAfter: range.start)
    while place.piece < pieces.count {
      let free = pieces[place.piece][place.index]
      guard free.start < range.end else { return }
      body(free.intersection(range))
      place.index += 1
      if place.index == pieces[place.piece].count {
        place = Position(piece: place.piece + 1, index: 0)
      }
    }
  }

  func count(in range: AddressRange) -> UInt32 {
    var count: UInt32 = 0
    forEach(in: range) { count += $0.count }
    return count
  }

  /// Chooses the space to donate to a peer: the largest free CIDR block in `range`, or its upper
  /// half if it exceeds half of the free space there.
  func donation(in range: AddressRange) -> AddressRange? {
    var largest = AddressRange(0, 0)
    forEach(in: range) { free in
      guard free.count > largest.count else { return }
      let subnet = free.largestSubnet
      if subnet.count > largest.count { largest = subnet }
    }
    guard !largest.isEmpty else { return nil }
    if largest.count > count(in: range) / 2 { largest.start += largest.count / 2 }
    return largest
  }

  // MARK: Updates

  /// Marks a range as free. No part of it may be free already.
  mutating func insert(_ range: AddressRange) {
    guard !range.isEmpty else { return }
    let place = place(endingAfter: range.start)
    let touchesNext =
      place.piece < pieces.count && pieces[place.piece][place.index].start == range.end
    if let before = before(place), pieces[before.piece][before.index].end == range.start {
      if touchesNext {
        pieces[before.piece][before.index].end = pieces[place.piece][place.index].end
        removeRange(at: place)
      } else {
        pieces[before.piece][before.index].end = range.end
      }
    } else if touchesNext {
      pieces[place.piece][place.index].start = range.start
    } else {
      insertRange(range, at: place)
    }
  }

  /// Marks a range as not free, whatever its current state.
  mutating func remove(_ range: AddressRange) {
    while !range.isEmpty {
      let place = place(endingAfter: range.start)
      guard place.piece < pieces.count else { return }
      let found = pieces[place.piece][place.index]
      guard found.start < range.end else { return }
      switch (found.start < range.start, range.end < found.end) {
      case (false, false): removeRange(at: place)
      case (false, true):
        pieces[place.piece][place.index].start = range.end
        return
      case (true, false): pieces[place.piece][place.index].end = range.start
      case (true, true):
        pieces[place.piece][place.index].end = range.start
        insertRange(
          AddressRange(range.end, found.end),
          at: Position(piece: place.piece, index: place.index + 1))
        return
      }
    }
  }

  private func before(_ place: Position) -> Position? {
    if place.index > 0 { return Position(piece: place.piece, index: place.index - 1) }
    guard place.piece > 0 else { return nil }
    return Position(piece: place.piece - 1, index: pieces[place.piece - 1].count - 1)
  }

  private mutating func removeRange(at place: Position) {
    pieces[place.piece].remove(at: place.index)
    if pieces[place.piece].isEmpty { pieces.remove(at: place.piece) }
  }

  private mutating func insertRange(_ range: AddressRange, at place: Position) {
    var place = place
    if place.piece == pieces.count {
      guard let last = pieces.last else {
        pieces = [[range]]
        return
      }
      place = Position(piece: pieces.count - 1, index: last.count)
    }
    pieces[place.piece].insert(range, at: place.index)
    guard pieces[place.piece].count > Self.pieceLengthMax else { return }
    let half = Array(pieces[place.piece][(Self.pieceLengthMax / 2)...])
    pieces[place.piece].removeLast(half.count)
    pieces.insert(half, at: place.piece + 1)
  }
}
