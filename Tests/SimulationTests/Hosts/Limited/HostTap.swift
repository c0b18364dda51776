// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Inet
import Sealing
import TestSupport

@testable import Mesh

/// Uses one host's keys to read all that the host receives, and to send past its honest daemon.
final class HostTap {
  typealias Message = (tag: MessageTag, payload: [UInt8])

  /// The first eight bytes of an end-to-end envelope, after which its datagram begins.
  private static let envelopeStart: [UInt8] = hexadecimal("027765667400 0200")

  /// The plaintext of the messages and frames so far.
  private(set) var received: [[UInt8]] = []
  /// The daemon's own messages on the sessions that were taken over.
  private(set) var sent: [Message] = []
  private unowned let world: HostWorld
  private let host: Int
  /// An added message uses up a nonce, so the daemon's later messages are encrypted anew.
  private var takenOver: [DaemonEnd: (reader: SessionCodec, writer: SessionCodec)] = [:]
  /// Has replay windows of its own.
  private let keys = FrameKeys()
  private var places: [FrameKey: UInt16] = [:]

  init(_ world: HostWorld, host: Int) { (self.world, self.host) = (world, host) }

  private var machine: HostWorld.Machine { world.machines[host] }

  // MARK: Sessions

  private func codec(at end: DaemonEnd) -> SessionCodec? {
    world.machines[end.machine].mesh?.sessions.connections[end.session]?.codec
  }

  func read(_ bytes: [UInt8], at end: DaemonEnd) {
    guard end.machine == host, var codec: SessionCodec = codec(at: end) else { return }
    for case .message(_, let payload) in (try? codec.receive(bytes))?.events ?? [] {
      received.append(payload)
    }
  }

  func rewrite(_ bytes: [UInt8], from end: DaemonEnd) -> [UInt8] {
    guard let events = try? takenOver[end]?.reader.receive(bytes).events else { return bytes }
    let start: Int = sent.count
    for case .message(let tag, let payload) in events { sent.append((tag, payload)) }
    return seal(sent[start...], at: end)
  }

  private func seal(_ messages: ArraySlice<Message>, at end: DaemonEnd) -> [UInt8] {
    messages.flatMap { (try? takenOver[end]?.writer.seal($0.tag, $0.payload)) ?? [] }
  }

  /// Returns false if there is no session yet, or if it is too busy to be taken over.
  func send(_ messages: ArraySlice<Message>, to member: HostWorld.Machine) -> Bool {
    guard let session = machine.mesh?.sessions.sessionOfPeer[member.name] else { return false }
    let end = DaemonEnd(machine: host, incarnation: machine.incarnation, session: session)
    if takenOver[end] == nil {
      guard let other: DaemonEnd = world.sessions.others[end],
        let last: MeshInstant = world.sessions.lastArrivals[other], last < world.now,
        let reader = codec(at: other), let writer = codec(at: end)
      else { return false }
      takenOver[end] = (reader, writer)
    }
    world.send(seal(messages, at: end), end)
    return true
  }

  // MARK: Frames

  func read(packet: [UInt8], from neighbour: PeerName) {
    guard let state: MeshForwardingState = machine.mesh?.forwarding else { return }
    let link = state.neighbours.first { $0.name == neighbour }?.sleeve
    let text: [UInt8] = open(packet.dropFirst(42), with: link?.security?.openings) ?? packet
    received.append(text)
    // The two bytes after the address are the label, which differs by lane and traffic class.
    let address: ArraySlice<UInt8> = Self.envelopeStart.prefix(6)
    for record in splitRecords(text) ?? [] where record.frame.starts(with: address) {
      received.append(open(record.frame[8...], with: state.endToEnd[record.source]?.openings) ?? [])
    }
  }

  private func open(_ datagram: ArraySlice<UInt8>, with candidates: [FrameKey]?) -> [UInt8]? {
    for key in candidates ?? [] {
      guard let place: UInt16 = places[key] ?? keys.add(key) else { continue }
      places[key] = place
      var bytes = Array(datagram)
      var span = bytes.mutableSpan
      if keys.open(&span, key: place) == .done { return Array(bytes[30...]) }
    }
    return nil
  }

  private func seal(_ text: [UInt8], after header: [UInt8], with key: FrameKey?) -> [UInt8]? {
    guard let engine: SimulatedEngine = machine.daemon?.engine,
      let place: UInt16 = engine.installedKeys.first(where: { $0.value == key })?.key
    else { return nil }
    var bytes: [UInt8] = header + zeroFrame(24) + text
    var span = bytes.mutableSpan
    _ = engine.keys.seal(&span, key: place)
    return bytes
  }

  /// Returns nil without an end-to-end key for the peer.
  func envelope(_ frame: [UInt8], for peer: PeerName) -> [UInt8]? {
    let key: FrameKey? = machine.mesh?.forwarding.endToEnd[peer]?.sealing
    return seal(frame, after: [0, 0, 0, 0, 0x88, 0xB6], with: key).map { Self.envelopeStart + $0 }
  }

  /// Sends sleeve records in one datagram.
  func send(records: [UInt8], to member: HostWorld.Machine) {
    let link = machine.mesh?.forwarding.neighbours.first { $0.name == member.name }?.sleeve
    guard let datagram = seal(records, after: machine.name.octets, with: link?.security?.sealing)
    else { return }
    let builder = FrameBuilder(source: machine.address, destination: member.address)
    world.carry(
      builder.udp(sourcePort: 6783, destinationPort: 6783, payload: datagram), from: machine)
  }
}
