// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

/// The frame keys from one handshake with a distant peer, and the exchange of status messages.
///
/// A status says that the sender's data plane has the receive key, and gives the frame size limit
/// of the sender's first hop. Gossip may lose a status, so each is repeated until acknowledged.
struct RelayedSession: Sendable {
  private static let repeatInterval: Duration = .milliseconds(500)
  /// Below the limit of any working link.
  static let frameLengthMin: UInt16 = 400
  /// Version 4, acknowledged version 4, reply wanted 1, frame length 2.
  private static let statusLength: Int = 11

  /// The initiator's random ID of the handshake.
  let identifier: UInt64
  let peer: PeerCredential
  /// The transmit key.
  let sealing: FrameKey
  /// The receive key.
  let opening: FrameKey
  let createdAt: MeshInstant
  /// Whether the data plane has the receive key, `opening`.
  var isInstalled: Bool = false
  /// The frame size limit of the peer's first hop in bytes; nil until the peer's first status.
  private(set) var remoteFrameLengthMax: UInt16?
  /// When to repeat an unacknowledged status.
  private(set) var repeatAt: MeshInstant?

  private let own: PeerName
  /// The handshake's session key, which authenticates status and data messages.
  private let key: SessionKey
  private var frameLengthMax: UInt16?
  /// The version of our status, incremented when `frameLengthMax` changes.
  private var version: UInt32 = 0
  private var peerStatusVersion: UInt32 = 0
  private var isStatusReplyDue: Bool = false
  /// The sequence number of the last authenticated data message (note) sent.
  private var noteNumber: UInt32 = 0
  /// The highest sequence number of the peer's data messages, for replay protection.
  private var remoteNoteNumber: UInt32 = 0

  /// What each end attaches to its verdict: the ID of its receive key, and its cipher suites.
  static func attachment(keyIdentifier: UInt8, suites: [CipherSuite]) -> [UInt8] {
    [keyIdentifier] + suites.map(\.rawValue)
  }

  /// Returns nil if an attachment is invalid.
  init?(
    identifier: UInt64, own: PeerName, peer: PeerCredential, key: SessionKey, isInitiator: Bool,
    attachments: (ours: [UInt8], theirs: [UInt8]), now: MeshInstant
  ) {
    guard let ownID = attachments.ours.first, let remoteID = attachments.theirs.first,
      remoteID < 128
    else { return nil }
    let (ours, theirs) = (attachments.ours.dropFirst(), attachments.theirs.dropFirst())
    let common: [UInt8] = isInitiator ? ours.filter(theirs.contains) : theirs.filter(ours.contains)
    let suite: CipherSuite =
      common.compactMap(CipherSuite.init(rawValue:)).first { $0 != .secretbox } ?? .chacha20poly1305
    func frameKey(_ keyID: UInt8, receiver: PeerName) -> FrameKey {
      FrameKey(
        suite, layout: .sleeve, isEncrypting: receiver != own, identifier: UInt32(keyID), from: key,
        nonce: identifier.bigEndianBytes, info: Array("weft relayed".utf8) + receiver.octets)
    }
    sealing = frameKey(remoteID, receiver: peer.name)
    opening = frameKey(ownID, receiver: own)
    self.identifier = identifier
    self.own = own
    self.peer = peer
    self.key = key
    createdAt = now
  }

  /// Returns a status to send, if the limit has changed or a repetition or reply is due.
  mutating func takeStatus(frameLengthMax limit: UInt16, now: MeshInstant) -> [UInt8]? {
    guard isInstalled else { return nil }
    if limit != frameLengthMax { (frameLengthMax, version, repeatAt) = (limit, version &+ 1, now) }
    guard repeatAt.isDue(now) || isStatusReplyDue else { return nil }
    isStatusReplyDue = false
    if repeatAt != nil { repeatAt = now.advanced(by: Self.repeatInterval) }
    var status: [UInt8] = version.bigEndianBytes + peerStatusVersion.bigEndianBytes
    status += [repeatAt == nil ? 0 : 1] + limit.bigEndianBytes
    return status + authenticator(of: status, from: own)
  }

  /// Returns false if the message is not an authentic status. A replay changes nothing.
  mutating func receiveStatus(_ message: [UInt8]) -> Bool {
    let status = Array(message.prefix(Self.statusLength))
    let expected: [UInt8] = authenticator(of: status, from: peer.name)
    guard Reauthentication.isSame(expected, message.dropFirst(Self.statusLength)) else {
      return false
    }
    let announced = UInt32(bigEndianBytes: status[0..<4])
    if announced > peerStatusVersion {
      peerStatusVersion = announced
      remoteFrameLengthMax = max(Self.frameLengthMin, UInt16(bigEndianBytes: status[9...]))
    }
    if UInt32(bigEndianBytes: status[4..<8]) == version { repeatAt = nil }
    if status[8] != 0 { isStatusReplyDue = true }
    return true
  }

  /// Number 4, data, authenticator 32.
  mutating func note(_ data: [UInt8]) -> RelayedMessage {
    noteNumber &+= 1
    let body: [UInt8] = noteNumber.bigEndianBytes + data
    return RelayedMessage(
      kind: .note, identifier: identifier,
      data: body + authenticator(of: body, from: own, label: "weft note"))
  }

  mutating func openNote(_ message: [UInt8]) -> [UInt8]? {
    let body: [UInt8] = message.dropLast(SessionKey.length)
    let number = UInt32(bigEndianBytes: body.prefix(4))
    let expected: [UInt8] = authenticator(of: body, from: peer.name, label: "weft note")
    guard Reauthentication.isSame(expected, message.dropFirst(body.count)),
      number > remoteNoteNumber
    else { return nil }
    remoteNoteNumber = number
    return Array(body.dropFirst(4))
  }

  private func authenticator(
    of body: [UInt8], from sender: PeerName, label: String = "weft status"
  ) -> [UInt8] {
    key.authenticator(of: Array(label.utf8) + sender.octets + body)
  }
}
