// SPDX-License-Identifier: Apache-2.0

internal import ControlPlane
internal import Forwarding
internal import Inet
internal import HostNetwork

/// What two daemons say to each other when one takes the other's place (docs/how-to/restarts.md).
///
/// Later versions have to understand these; a first word that is not known is ignored.
enum HandoverMessage: String {
  /// The successor is ready, which is the point of commitment; the predecessor is to end.
  case stop
  /// The same, but it may go on serving beside the successor.
  case retire
  /// So it does; the store and the host's ports are free. Its peers follow, as `LOCATION=NAME`.
  case retired
  /// The successor's programs have all frames.
  case switched
  /// The predecessor has closed its sessions.
  case closed
  /// The successor knows all names; the answer has the sockets.
  case names

  /// Where a daemon listens whose API is at a socket.
  static func path(beside socket: String) -> String { socket + ".handover" }
}

extension MessageSocket {
  /// Says a word; false if the other end is gone.
  @discardableResult
  func sendMessage(_ word: HandoverMessage) -> Bool { send(word.rawValue) }

  /// Waits for a word; nil if none comes.
  func receiveMessage(seconds: Int32) -> HandoverMessage? {
    receive(seconds: seconds).flatMap { HandoverMessage(rawValue: $0.text) }
  }

  /// Says `retired`, with the peers that stations can be behind.
  func sendRetired(with peers: [Location: PeerName]) {
    let pairs: [String] = peers.prefix(4096).map { " \($0.key.bits)=\($0.value)" }
    send(HandoverMessage.retired.rawValue + pairs.joined())
  }

  /// Waits for that; nil if it does not come.
  func awaitRetired(seconds: Int32) -> [Location: PeerName]? {
    let words: [Substring] = receive(seconds: seconds)?.text.split(separator: " ") ?? []
    guard words.first == HandoverMessage.retired.rawValue[...] else { return nil }
    var peers: [Location: PeerName] = [:]
    for pair in words.dropFirst().map({ $0.split(separator: "=") }) where pair.count == 2 {
      if let bits = UInt32(pair[0]) { peers[Location(bits: bits)] = PeerName(String(pair[1])) }
    }
    return peers
  }

  /// Sends how many sockets each namespace has, and the clients; the namespace comes last.
  func send(_ sockets: DNSSockets) {
    let counts: [String] = ["\(sockets.ofHost.count)", "\(sockets.ofResolver.count)"]
    send(
      (counts + sockets.clients.map(\.description)).joined(separator: " "),
      descriptors: sockets.descriptors)
  }
}

extension DNSSockets {
  /// All of them.
  var descriptors: [Int32] { ofHost + ofResolver + [namespace].compactMap(\.self) }

  /// Reads what `MessageSocket.send(_:)` has sent.
  init(_ message: MessageSocket.Message) {
    self.init()
    let words: [String] = message.text.split(separator: " ").map(String.init)
    var rest: ArraySlice<Int32> = message.descriptors[...]
    func take(_ word: String?) -> [Int32] {
      let some: [Int32] = Array(rest.prefix(word.flatMap { UInt8($0) }.map { Int($0) } ?? 0))
      rest = rest.dropFirst(some.count)
      return some
    }
    ofHost = take(words.first)
    ofResolver = take(words.dropFirst().first)
    namespace = rest.first
    clients = Set(words.dropFirst(2).compactMap { IPv4Address($0) })
  }
}
