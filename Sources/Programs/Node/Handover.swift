// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import APICore
internal import Components
internal import Forwarding
internal import Glibc
internal import HostNetwork
internal import Inet
internal import Sealing

/// The messages between the old and the new daemon during an upgrade (docs/reference/daemon.md).
///
/// Future versions must keep supporting them. An unknown initial message is ignored.
enum HandoverMessage: String {
  /// New to old, on a connection of its own: asks for the next part of the Docker socket's list.
  case containers
  /// New to old: the new daemon is ready, so exit. This is the commit point.
  case stop
  /// New to old: like `stop`, but the old daemon may keep forwarding during the switch.
  case retire
  /// Old to new: the store and listen ports are free. Followed by the peers as `LOCATION=NAME`,
  /// and by `links` if the old daemon has encrypted links to pass on.
  case retired
  /// New to old, just before `switched`: asks for those links. The reply passes a
  /// `FrameKeyArchive`, whose attachment has the links as JSON.
  case links
  /// New to old: the new BPF programs now receive all frames.
  case switched
  /// Old to new: the mesh sessions are closed.
  case closed
  /// New to old: DNS records are synchronised. The reply passes the DNS sockets.
  case names

  // The memif ports and the tap pass over a connection of their own.

  /// New to old, before `stop` or `retire`. A daemon without such ports closes the connection.
  case ports
  /// Old to new: the old daemon waits for `serving`, and goes on if the connection ends first.
  /// Followed by the memif ports as `INDEX=NAME`.
  case standingBy
  /// Old to new: like `standingBy`, but the old daemon exits once it has sent the ports.
  case leaving
  /// New to old: asks for a `HandedPortRecord`. The first request stops the old daemon's ports.
  case nextPort
  /// Old to new: the reply to `nextPort` after the last record.
  case noMorePorts
  /// New to old: the new daemon has started, and is systemd's main process.
  case serving

  /// Returns the handover socket's path for an API socket.
  static func path(beside socket: String) -> String { socket + ".handover" }
}

extension DescriptorPassingSocket {
  /// Returns false if the peer has disconnected.
  @discardableResult
  func sendMessage(_ word: HandoverMessage) -> Bool { send(word.rawValue) }

  /// Returns nil on timeout, disconnection or an unknown message.
  func receiveMessage(seconds: Int32) -> HandoverMessage? {
    guard let message: Message = receive(seconds: seconds) else { return nil }
    for descriptor in message.descriptors { close(descriptor) }
    return HandoverMessage(rawValue: message.text)
  }

  /// Sends the list in base64 parts, one for each `containers` request. A new daemon that hangs
  /// therefore cannot fill the socket buffer and block this one.
  func sendContainerList(_ json: Data) {
    let partLength: Int = 48 << 10
    for start in stride(from: 0, to: json.count, by: partLength) {
      guard send(json.dropFirst(start).prefix(partLength).base64EncodedString()),
        receiveMessage(seconds: 2) == .containers
      else { return }
    }
  }

  /// Returns no bytes if the old daemon has no list, or does not know the message.
  func requestContainerList() -> Data {
    var json = Data()
    while sendMessage(.containers), let text: String = receive(seconds: 5)?.text,
      let part = Data(base64Encoded: text)
    {
      json += part
    }
    return json
  }

  /// Sends `retired` with the mapping from forwarding locations to peers.
  func sendRetired(with peers: [Location: PeerName], offersLinks: Bool) {
    let pairs: [String] = peers.prefix(4096).map { " \($0.key.bits)=\($0.value)" }
    let offer: String = offersLinks ? " \(HandoverMessage.links.rawValue)" : ""
    send(HandoverMessage.retired.rawValue + pairs.joined() + offer)
  }

  /// Waits for `retired` and returns its contents; nil if it does not arrive.
  func awaitRetired(seconds: Int32) -> (peers: [Location: PeerName], offersLinks: Bool)? {
    let words: [Substring] = receive(seconds: seconds)?.text.split(separator: " ") ?? []
    guard words.first == HandoverMessage.retired.rawValue[...] else { return nil }
    var peers: [Location: PeerName] = [:]
    for pair in words.dropFirst().map({ $0.split(separator: "=") }) where pair.count == 2 {
      if let bits = UInt32(pair[0]) { peers[Location(bits: bits)] = PeerName(String(pair[1])) }
    }
    return (peers, words.contains(HandoverMessage.links.rawValue[...]))
  }

  /// Replies to `links`, without a descriptor if the archive cannot be written.
  func send(_ handed: HandedLinks) {
    let word: String = HandoverMessage.links.rawValue
    let archive: FrameKeyArchive? = (try? JSONCoding.compact(handed.links)).map {
      FrameKeyArchive(keys: handed.keys, attachment: Array($0))
    }
    if archive?.write(to: { send(word, descriptors: [$0]) }) != true { send(word) }
  }

  /// Returns nil if the old daemon does not pass its links in time.
  func requestLinks(seconds: Int32) -> HandedLinks? {
    guard sendMessage(.links), let reply: Message = receive(seconds: seconds) else { return nil }
    defer { for descriptor in reply.descriptors { close(descriptor) } }
    guard let archive = reply.descriptors.first.flatMap(FrameKeyArchive.init(taking:)),
      let links = try? JSONCoding.decode([HandedLinks.Link].self, from: Data(archive.attachment))
    else { return nil }
    return HandedLinks(links: links, keys: archive.keys)
  }

  /// Passes the DNS sockets, followed by the namespace descriptor. The text has the socket count
  /// per namespace and the client addresses.
  func send(_ sockets: DNSSockets) {
    let counts: [String] = ["\(sockets.ofHost.count)", "\(sockets.ofResolver.count)"]
    send(
      (counts + sockets.clients.map(\.description)).joined(separator: " "),
      descriptors: sockets.descriptors)
  }
}

extension DNSSockets {
  var descriptors: [Int32] { ofHost + ofResolver + [namespace].compactMap(\.self) }

  /// Decodes a message from `DescriptorPassingSocket.send(_:)`.
  init(_ message: DescriptorPassingSocket.Message) {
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
