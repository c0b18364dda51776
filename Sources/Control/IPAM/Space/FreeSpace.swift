// SPDX-License-Identifier: Apache-2.0

/// The addresses that may be given out next, as ranges in ascending order.
///
/// The ranges lie in pieces of limited length, so that a change moves a few kilobytes however many
/// addresses are held.
struct FreeSpace: Sendable {
  /// Each has ranges in it; they are in order, within a piece and from piece to piece.
  private var pieces: [[AddressRange]] = []

  private static let pieceLengthMax = 256

  private struct Position {
    var piece: Int
    var index: Int
  }

  /// All ranges, for tests and reports.
  var ranges: [AddressRange] { Array(pieces.joined()) }

  // MARK: Looking

  /// The first range that ends after an address; beyond the last piece if there is none.
  private func place(endingAfter address: UInt32) -> Position {
    var (low, high) = (0, pieces.count)
    while low < high {
      let middle = (low + high) / 2
      if pieces[middle][pieces[middle].count - 1].end > address {
        high = middle
      } else {
        low = middle + 1
      }
    }
    guard low < pieces.count else { return Position(piece: low, index: 0) }
    let piece = low
    (low, high) = (0, pieces[piece].count)
    while low < high {
      let middle = (low + high) / 2
      if pieces[piece][middle].end > address { high = middle } else { low = middle + 1 }
    }
    return Position(piece: piece, index: low)
  }

  func contains(_ address: UInt32) -> Bool {
    let place = place(endingAfter: address)
    return place.piece < pieces.count && pieces[place.piece][place.index].start <= address
  }

  /// The lowest free address of a range.
  func lowest(in range: AddressRange) -> UInt32? {
    guard !range.isEmpty else { return nil }
    let place = place(endingAfter: range.start)
    guard place.piece < pieces.count else { return nil }
    let address = max(range.start, pieces[place.piece][place.index].start)
    return address < range.end ? address : nil
  }

  /// Calls `body` with what is free of a range, in ascending order.
  private func forEach(in range: AddressRange, _ body: (AddressRange) -> Void) {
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

  /// How many addresses of a range are free.
  func count(in range: AddressRange) -> UInt32 {
    var count: UInt32 = 0
    forEach(in: range) { count += $0.count }
    return count
  }

  /// What another peer gets that asks for space of a range: the largest free subnet, but only its
  /// upper half if it is more than half of all that is free there.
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

  // MARK: Changing

  /// Makes addresses free, none of which is free yet.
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

  /// Makes addresses taken, whether they were free or not.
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
