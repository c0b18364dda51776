// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import FoundationEssentials
internal import Inet

/// A new version of a host's record, as edits to the text of the previous version. The field names
/// are sent to peers.
///
/// Editing text reproduces the body byte for byte, including fields that the receiver does not
/// know, so the gossip digests of all hosts still agree.
struct HostRecordDifference: Codable, Equatable {
  /// Appends `text`, and then `count` bytes of the previous body from offset `start`.
  struct Edit: Codable, Equatable {
    var text: String = ""
    var start: Int = 0
    var count: Int = 0
  }

  /// The start of the message. Hosts that do not know differences skip the line as an unknown kind.
  private static let header: [UInt8] = Array("host-difference - 0 \(PeerName.unknown) ".utf8)

  /// How many times the length of the previous body the edits may copy in total. Without a limit, a
  /// short message could produce a huge record.
  private static let copiesMax: Int = 2

  let writer: PeerName
  let version: Int
  /// The `ReplicatedRecord.hash` of the previous version.
  let base: UInt64
  let edits: [Edit]

  /// The gossip message.
  var payload: [UInt8] { Self.header + ReplicatedRecord.body(self).utf8 + [UInt8(ascii: "\n")] }

  /// Returns the new record, or nil if the edits do not apply to `previous`.
  func applied(to previous: ReplicatedRecord) -> ReplicatedRecord? {
    guard previous.hash == base else { return nil }
    let old: [UInt8] = Array(previous.body.utf8)
    var (body, copied): ([UInt8], Int) = ([], 0)
    for edit in edits {
      guard 0...old.count ~= edit.start, 0...(old.count - edit.start) ~= edit.count,
        copied + edit.count <= Self.copiesMax * old.count,
        !edit.text.utf8.contains(UInt8(ascii: "\n"))
      else { return nil }
      copied += edit.count
      body += edit.text.utf8
      body += old[edit.start..<edit.start + edit.count]
    }
    return ReplicatedRecord(
      kind: .host, name: previous.name, version: version, writer: writer,
      body: String(decoding: body, as: UTF8.self))
  }
}

extension HostRecordDifference {
  /// Returns nil if the message is not a difference.
  init?(payload: [UInt8]) {
    guard payload.starts(with: Self.header),
      let difference = try? JSONCoding.decode(Self.self, from: Data(payload[Self.header.count...]))
    else { return nil }
    self = difference
  }

  /// Compares the bodies in pieces that end at commas. Copying starts at a piece that occurs only
  /// once in the changed part of the previous body, such as a MAC address, and continues while the
  /// bodies agree.
  ///
  /// `base` is the hash of `previous`, if the caller has it. Returns nil if the edits would copy
  /// more than a receiver accepts.
  init?(from previous: ReplicatedRecord, base: UInt64? = nil, to record: ReplicatedRecord) {
    let (old, new): ([UInt8], [UInt8]) = (Array(previous.body.utf8), Array(record.body.utf8))
    let (head, tail): (Int, Int) = Self.commonEnds(of: old, and: new)
    let changed: [ArraySlice<UInt8>] = Self.pieces(of: old[head..<old.count - tail])
    let starts = [ArraySlice<UInt8>: Int?](changed.map { ($0, $0.startIndex) }) { _, _ in nil }
    var (edits, last): ([Edit], Edit) = ([], Edit(count: head))
    for piece in Self.pieces(of: new[head..<new.count - tail]) {
      if last.count > 0, old[(last.start + last.count)...].starts(with: piece) {
        last.count += piece.count
        continue
      }
      if last.count > 0 {
        edits.append(last)
        last = Edit()
      }
      if case let start?? = starts[piece] {
        (last.start, last.count) = (start, piece.count)
      } else {
        last.text += String(decoding: piece, as: UTF8.self)
      }
    }
    edits.append(last)
    if tail > 0 { edits.append(Edit(start: old.count - tail, count: tail)) }
    guard edits.reduce(0, { $0 + $1.count }) <= Self.copiesMax * old.count else { return nil }
    self.init(
      writer: record.writer, version: record.version, base: base ?? previous.hash, edits: edits)
  }

  /// Returns the lengths in bytes of the common prefix and suffix, each cut after a comma. The two
  /// do not overlap. Skipping them saves hashing every container of a large host for one change.
  private static func commonEnds(of old: [UInt8], and new: [UInt8]) -> (head: Int, tail: Int) {
    let comma = UInt8(ascii: ",")
    let limit: Int = min(old.count, new.count)
    var (head, tail): (Int, Int) = (0, 0)
    while head < limit, old[head] == new[head] { head += 1 }
    head = old[..<head].lastIndex(of: comma).map { $0 + 1 } ?? 0
    while head + tail < limit, old[old.count - 1 - tail] == new[new.count - 1 - tail] { tail += 1 }
    tail = old.suffix(tail).firstIndex(of: comma).map { old.count - 1 - $0 } ?? 0
    return (head, tail)
  }

  /// Splits a body after each comma, which is never inside a UTF-8 sequence.
  private static func pieces(of body: ArraySlice<UInt8>) -> [ArraySlice<UInt8>] {
    body.split(separator: UInt8(ascii: ","), omittingEmptySubsequences: false)
      .map { body[$0.startIndex..<min($0.endIndex + 1, body.endIndex)] }
  }
}
