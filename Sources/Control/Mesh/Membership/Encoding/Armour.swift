// SPDX-License-Identifier: Apache-2.0

internal import Sealing

/// The text form of tokens and keys: `weft-KIND-1-`, then length, payload and checksum in base 32.
///
/// Parsing ignores case, surrounding text and every byte but ASCII letters and digits. The text
/// therefore survives line wrapping, mail quoting, byte order marks and UTF-16.
enum Armour: String, CaseIterable {
  case token
  case rootKey = "root key"
  case hostKey = "host key"

  private static let alphabet = Array("abcdefghijklmnopqrstuvwxyz234567".utf8)
  private static let checksumLength: Int = 4

  private var prefix: String { "weft-\(rawValue.split(separator: " ").joined(separator: "-"))-" }

  func encode(_ payload: [UInt8]) -> String {
    let bytes = [UInt8](
      fields: [.init(number: payload.count, width: 2), payload, Self.checksum(payload)])
    let digits: [UInt8] = Self.regroup(bytes + [0], from: 8, to: 5)
      .prefix((bytes.count * 8 + 4) / 5).map { Self.alphabet[Int($0)] }
    return "\(prefix)1-\(String(decoding: digits, as: UTF8.self))"
  }

  func decode(_ text: [UInt8]) throws(MembershipError) -> [UInt8] {
    let letters: [UInt8] = Self.normalise(text)
    var payloads: Set<[UInt8]> = []
    var failure: MembershipError?
    for candidate in candidates(in: letters) {
      do { payloads.insert(try payload(of: candidate)) } catch { failure = error }
    }
    guard payloads.count < 2 else {
      throw MembershipError("the input contains \(payloads.count) \(rawValue)s: give only one")
    }
    if let payload = payloads.first { return payload }
    if let failure { throw failure }
    if let other = Self.allCases.first(where: { !$0.candidates(in: letters).isEmpty }) {
      throw MembershipError("the input is a \(other.rawValue), not a \(rawValue)")
    }
    let cause: String = letters.isEmpty ? "the input is empty" : "the input has no \(rawValue)"
    throw MembershipError("\(cause): a \(rawValue) begins with '\(prefix)1-'")
  }

  /// Returns the text after each prefix, from the version digit on.
  private func candidates(in letters: [UInt8]) -> [ArraySlice<UInt8>] {
    letters.ranges(of: Self.normalise(Array(prefix.utf8))).prefix(16)
      .map { letters[$0.upperBound...] }.filter { 49...57 ~= $0.first ?? 0 }
  }

  private func payload(of text: ArraySlice<UInt8>) throws(MembershipError) -> [UInt8] {
    guard text.first == UInt8(ascii: "1") else {
      throw MembershipError("the \(rawValue) is from a newer version of Weft: upgrade this host")
    }
    // A character outside the alphabet fails the checksum.
    let digits: [UInt8] = text.dropFirst().map { UInt8(Self.alphabet.firstIndex(of: $0) ?? 0) }
    var reader = ByteReader(Self.regroup(digits, from: 5, to: 8))
    guard let length = try? reader.number(width: 2), let payload = try? reader.bytes(length),
      let checksum = try? reader.bytes(Self.checksumLength)
    else {
      throw MembershipError(
        "the \(rawValue) is cut short: copy all of its lines", isTruncated: true)
    }
    guard checksum == Self.checksum(payload) else {
      throw MembershipError(
        "the \(rawValue) is damaged (characters are changed or missing): copy the \(rawValue) again"
      )
    }
    return payload
  }

  private static func checksum(_ payload: [UInt8]) -> [UInt8] {
    Array(SHA256.digest(of: payload).prefix(checksumLength))
  }

  private static func normalise(_ text: [UInt8]) -> [UInt8] {
    text.filter { 48...57 ~= $0 || 97...122 ~= $0 | 0x20 }.map { $0 | 0x20 }
  }

  /// Converts between digit widths in bits, dropping an incomplete last digit.
  private static func regroup(_ digits: [UInt8], from: Int, to: Int) -> [UInt8] {
    var (result, buffer, count): ([UInt8], Int, Int) = ([], 0, 0)
    for digit in digits {
      (buffer, count) = (buffer << from | Int(digit), count + from)
      while count >= to {
        count -= to
        result.append(UInt8(buffer >> count))
        buffer &= 1 << count - 1
      }
    }
    return result
  }
}
