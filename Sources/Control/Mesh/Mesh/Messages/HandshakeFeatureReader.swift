// SPDX-License-Identifier: Apache-2.0

import Inet

/// The known keys of a handshake's `HandshakeFeatureMap`.
enum HandshakeFeatureKey: String {
  /// The peer naming scheme, always `mac`.
  case flavour = "PeerNameFlavour"
  case name = "Name"
  case nickname = "NickName"
  case uid = "UID"
  case connectionID = "ConnID"
  case shortID = "ShortID"
  case isTrusting = "Trusted"
  case overlays = "Overlays"
  case extensions = "Weft"
  case suites = "WeftSuites"
  /// The version of the protocol for changing passwords without reconnecting.
  case keys = "WeftKeys"
  case digests = "WeftDigests"
  case highestVersion = "WeftVersion"
}

/// Parses and validates the values of a `HandshakeFeatureMap`.
struct HandshakeFeatureReader {
  /// The peer naming scheme: 48-bit MAC-style names.
  static let flavour = "mac"
  /// The version of the reauthentication protocol.
  static let keys = "1"
  /// The maximum size in bytes of the cipher suite list, which is input to sleeve's key derivation.
  static let suitesLengthMax = 256

  let entries: [String: String]

  func text(_ key: HandshakeFeatureKey) throws(HandshakeFeatureError) -> String {
    guard let text = entries[key.rawValue] else { throw HandshakeFeatureError(key, "is missing") }
    return text
  }

  func checkFlavour() throws(HandshakeFeatureError) {
    guard try text(.flavour) == HandshakeFeatureReader.flavour else {
      throw HandshakeFeatureError(.flavour, "is not 'mac': the peer uses a different naming scheme")
    }
  }

  func name() throws(HandshakeFeatureError) -> PeerName {
    guard let name = PeerName(try text(.name)), name != .unknown else {
      throw HandshakeFeatureError(.name, "is not a peer's name like 02:00:00:00:00:0a")
    }
    return name
  }

  func number(_ key: HandshakeFeatureKey) throws(HandshakeFeatureError) -> UInt64 {
    guard let number = HandshakeFeatureReader.decimal(try text(key)) else {
      throw HandshakeFeatureError(key, "is not a decimal number below 2^64")
    }
    return number
  }

  func shortID() throws(HandshakeFeatureError) -> ShortID? {
    guard let text = entries[HandshakeFeatureKey.shortID.rawValue] else { return nil }
    guard let shortID = HandshakeFeatureReader.decimal(text).flatMap({ ShortID($0) }) else {
      throw HandshakeFeatureError(.shortID, "is not a decimal number below \(ShortID.count)")
    }
    return shortID
  }

  /// Parses a Boolean like Go's `ParseBool`. A missing key is false.
  func truth(_ key: HandshakeFeatureKey) throws(HandshakeFeatureError) -> Bool {
    switch entries[key.rawValue] {
    case nil, "0", "f", "F", "false", "False", "FALSE": return false
    case "1", "t", "T", "true", "True", "TRUE": return true
    default: throw HandshakeFeatureError(key, "is neither true nor false")
    }
  }

  func words(_ key: HandshakeFeatureKey) -> [String]? {
    entries[key.rawValue].map { $0.split(separator: " ").map(String.init) }
  }

  func suites() throws(HandshakeFeatureError) -> [String]? {
    guard let text = entries[HandshakeFeatureKey.suites.rawValue] else { return nil }
    guard text.utf8.count <= Self.suitesLengthMax else {
      throw HandshakeFeatureError(.suites, "is longer than \(Self.suitesLengthMax) bytes")
    }
    return words(.suites)
  }

  /// Parses an unsigned decimal number, allowing leading zeros but no sign.
  private static func decimal(_ text: String) -> UInt64? {
    guard text.utf8.allSatisfy({ UInt8(ascii: "0")...UInt8(ascii: "9") ~= $0 }) else { return nil }
    return UInt64(text)
  }
}

extension HandshakeFeatureError {
  init(_ key: HandshakeFeatureKey, _ problem: String) {
    self.init(key: key.rawValue, problem: problem)
  }
}
