// SPDX-License-Identifier: Apache-2.0

import Inet

/// How a host's IPv4 NAT maps the mesh port, ordered by the difficulty of reaching the host.
public enum NATMapping: UInt8, Sendable {
  /// Peers see one of the host's own addresses.
  case untranslated
  /// At least one peer sees the mesh port.
  case portPreserving
  /// Peers at different addresses see the same translated port (RFC 4787, section 4.1).
  case endpointIndependent
  /// Peers at only one address have reported a translated port.
  case undetermined
  /// Peers at different addresses see different translated ports (a symmetric NAT).
  case endpointDependent
}

/// The addresses at which a host may be reachable.
struct PathCandidates: Sendable, Equatable {
  /// The limit of each list.
  static let countMax: Int = 6

  /// The host's own addresses.
  var local: [UnderlaySocketAddress] = []
  /// The source addresses that neighbours see.
  var reflected: [UnderlaySocketAddress] = []
  var mapping: NATMapping = .untranslated
  /// Whether the host can probe from many local ports, as the searcher in a NAT port search.
  var canSearch: Bool = true

  var all: [UnderlaySocketAddress] { local + reflected.filter { !local.contains($0) } }

  /// The IPv4 address outside of any NAT.
  var outside: UnderlaySocketAddress? {
    let ipv4: [UnderlaySocketAddress] = reflected.filter { !$0.address.isIPv6 }
    return ipv4.first { !local.contains($0) } ?? ipv4.first
  }

  func adds(to former: PathCandidates) -> Bool { !all.allSatisfy(former.all.contains) }
}

/// One end's candidates and progress in a `PunchRound`, sent through relays.
struct PathOffer: Sendable, Equatable {
  private static let headerLength: Int = 13

  var candidates = PathCandidates()
  /// The number of the hole-punching round; a higher number starts a new round at the peer.
  var round: UInt32 = 0
  var completedSteps: UInt8 = 0
  var role: PunchRound.Role = .plain
  /// Whether the sender's pings on a direct path are answered.
  var hasPath: Bool = false
  /// Whether the sender accepts encrypted sleeve records with a partial checksum.
  var finishesChecksums: Bool = false
  /// Whether the sender has recently exchanged frames with the receiver.
  var hasTraffic: Bool = false
  var propagatesSleeveECN: Bool = false
  var answersSurveys: Bool = false
  var answersECNSurveys: Bool = false
  var workerCount: UInt8 = 0
  /// In a port search, the searcher's first local port, or the one the listener heard from; else 0.
  var port: UInt16 = 0

  var bytes: [UInt8] {
    var flags: UInt8 = (hasPath ? 1 : 0) | (finishesChecksums ? 2 : 0) | (hasTraffic ? 4 : 0)
    if !candidates.canSearch { flags |= 8 }
    if propagatesSleeveECN { flags |= 16 }
    if answersSurveys { flags |= 32 }
    if answersECNSurveys { flags |= 64 }
    var bytes: [UInt8] = round.bigEndianBytes + port.bigEndianBytes
    bytes += [completedSteps, role.rawValue, flags, workerCount, candidates.mapping.rawValue]
    bytes += [UInt8(candidates.local.count), UInt8(candidates.reflected.count)]
    return bytes + (candidates.local + candidates.reflected).flatMap(\.wireBytes)
  }
}

extension PathOffer {
  /// Ignores trailing bytes and the addresses that must not be probed.
  init?(_ bytes: [UInt8]) {
    guard bytes.count >= Self.headerLength, let role = PunchRound.Role(rawValue: bytes[7]),
      let mapping = NATMapping(rawValue: bytes[10]),
      max(bytes[11], bytes[12]) <= PathCandidates.countMax
    else { return nil }
    var rest: ArraySlice<UInt8> = bytes.dropFirst(Self.headerLength)
    var candidates = PathCandidates(mapping: mapping, canSearch: bytes[8] & 8 == 0)
    for index: UInt8 in 0..<bytes[11] + bytes[12] {
      guard let one = UnderlaySocketAddress(wireBytes: rest) else { return nil }
      rest = rest.dropFirst(UnderlaySocketAddress.wireLength)
      guard one.isCandidate else { continue }
      if index < bytes[11] {
        candidates.local.append(one)
      } else {
        candidates.reflected.append(one)
      }
    }
    self.init(
      candidates: candidates, round: UInt32(bigEndianBytes: bytes[0..<4]), completedSteps: bytes[6],
      role: role, hasPath: bytes[8] & 1 != 0, finishesChecksums: bytes[8] & 2 != 0,
      hasTraffic: bytes[8] & 4 != 0, propagatesSleeveECN: bytes[8] & 16 != 0,
      answersSurveys: bytes[8] & 32 != 0, answersECNSurveys: bytes[8] & 64 != 0,
      workerCount: bytes[9], port: UInt16(bigEndianBytes: bytes[4..<6]))
  }
}

extension UnderlaySocketAddress {
  /// IPv6 or IPv4-mapped address 16, port 2.
  static var wireLength: Int { 18 }

  var wireBytes: [UInt8] { address.mapped.bytes + port.bigEndianBytes }

  /// Excludes loopback, link-local and multicast addresses.
  var isCandidate: Bool {
    port != 0 && address.isUnicast && !address.isAuxiliary && !address.isLoopback
  }

  init?(wireBytes bytes: ArraySlice<UInt8>) {
    guard bytes.count >= Self.wireLength, let address = UnderlayAddress(bytes: bytes.prefix(16))
    else { return nil }
    self.init(address, port: UInt16(bigEndianBytes: bytes.dropFirst(16).prefix(2)))
  }
}
