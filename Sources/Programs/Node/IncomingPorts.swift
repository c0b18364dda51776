// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import HostNetwork
internal import Logging

/// The new daemon's end of the connection that passes the memif ports and the tap.
struct IncomingPorts: Sendable {
  private static let responseSecondsMax: Int32 = 30

  private let connection: DescriptorPassingSocket
  /// Whether the old daemon waits for `confirm()`, and otherwise goes on with the ports.
  let hasStandby: Bool
  let inherited: InheritedPorts

  /// Returns nil if the old daemon has no such ports, or is older than 0.8.0.
  init?(over connection: DescriptorPassingSocket, logger: Logger) {
    guard connection.sendMessage(.ports),
      let text: String = connection.receive(seconds: Self.responseSecondsMax)?.text,
      let offer = PortOffer(text)
    else { return nil }
    self.connection = connection
    hasStandby = offer.standsBy
    inherited = InheritedPorts(indices: offer.indices) { Self.fetch(connection, logger: logger) }
  }

  /// Tells the old daemon that this one serves.
  func confirm() { connection.sendMessage(.serving) }

  private static func fetch(_ connection: DescriptorPassingSocket, logger: Logger) -> HandedPorts {
    var ports = HandedPorts()
    while connection.sendMessage(.nextPort),
      let message = connection.receive(seconds: responseSecondsMax),
      message.text != HandoverMessage.noMorePorts.rawValue
    {
      guard !ports.add(message) else { continue }
      logger.warning("a port of the old weftd is lost: its record or descriptors are incomplete")
    }
    return ports
  }
}

/// The old daemon's reply to `HandoverMessage.ports`.
struct PortOffer: Equatable, Sendable {
  let standsBy: Bool
  /// The index of each memif port, to which conntrack entries refer.
  let indices: [String: PortIndex]

  var text: String {
    let word: HandoverMessage = standsBy ? .standingBy : .leaving
    return word.rawValue + indices.map { " \($0.value.number)=\($0.key)" }.joined()
  }
}

extension PortOffer {
  init?(_ text: String) {
    let words: [Substring] = text.split(separator: " ")
    let word: HandoverMessage? = words.first.flatMap { HandoverMessage(rawValue: String($0)) }
    guard word == .standingBy || word == .leaving else { return nil }
    var indices: [String: PortIndex] = [:]
    for pair in words.dropFirst().map({ $0.split(separator: "=", maxSplits: 1) }) {
      guard pair.count == 2, let number = UInt16(pair[0]), PortIndex.containers.contains(number)
      else { continue }
      indices[String(pair[1])] = PortIndex(number)
    }
    self.init(standsBy: word == .standingBy, indices: indices)
  }
}
