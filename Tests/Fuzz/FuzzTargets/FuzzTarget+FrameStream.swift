// SPDX-License-Identifier: Apache-2.0

import NIOCore

@testable import Transport

extension FuzzTarget {
  /// The first byte gives the length of each read, and whether a hello is expected.
  static func stream(_ bytes: [UInt8]) throws {
    let (choices, stream): (UInt8, [UInt8]) = (bytes.first ?? 0, Array(bytes.dropFirst()))
    let hello: [UInt8] = choices & 1 == 0 ? [] : Array("frames/1".utf8)
    let whole: [FrameStreamRecord]? = records(in: stream, after: hello, readLength: bytes.count + 1)
    let split = records(in: stream, after: hello, readLength: Int(choices >> 1) + 1)
    try hold(whole == split, "records do not depend on how reads are split")
    let start: Int? = stream.indices.prefix(257).first { stream[$0...].starts(with: hello) }
    guard let start else { return try hold(whole ?? [] == [], "no record precedes the hello") }
    var rest: ArraySlice<UInt8> = stream[(start + hello.count)...]
    for record in whole ?? [] {
      var encoded = ByteBuffer()
      record.encode(into: &encoded)
      try hold(rest.starts(with: encoded.readableBytesView), "records have one encoding")
      rest = rest.dropFirst(encoded.readableBytes)
    }
    var header = Reading(Array(rest))
    try hold(rest.count < 4 + Int(header.number()), "every complete record is delivered")
  }

  /// Returns nil if the stream is rejected.
  private static func records(
    in stream: [UInt8], after hello: [UInt8], readLength: Int
  ) -> [FrameStreamRecord]? {
    var (input, decoder) = (Reading(stream), FrameStreamDecoder(after: hello))
    var records: [FrameStreamRecord] = []
    while !input.isAtEnd {
      guard decoder.append(ByteBuffer(bytes: input.bytes(readLength))) else { return nil }
      while let record: FrameStreamRecord = decoder.next() { records.append(record) }
    }
    return records
  }
}
