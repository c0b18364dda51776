// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Forwarding
internal import FoundationEssentials
internal import Glibc
internal import HostNetwork
internal import Inet

/// The text of a message that passes one memif port or the tap. The descriptors accompany it in the
/// order of the fields.
///
/// Future versions must keep reading and writing these fields.
struct HandedPortRecord: Codable {
  struct Memif: Codable {
    let name: String
    let hasListener: Bool
    /// Nil without a client. The client's socket precedes the descriptors of the messages.
    let handshake: [Message]?
  }

  struct Message: Codable {
    let bytes: Data
    let hasDescriptor: Bool
  }

  struct HostTap: Codable {
    let address: UnderlayPrefix
    let mac: MACAddress
  }

  var memif: Memif?
  var tap: HostTap?
}

extension DescriptorPassingSocket {
  func send(_ port: ReleasedMemifPort, named name: String) {
    let handshake: [HandedPortRecord.Message]? = port.client?.handshake.map {
      HandedPortRecord.Message(bytes: Data($0.bytes), hasDescriptor: $0.descriptor != nil)
    }
    let memif = HandedPortRecord.Memif(
      name: name, hasListener: port.listener != nil, handshake: handshake)
    send(HandedPortRecord(memif: memif), descriptors: port.descriptors)
  }

  func send(_ tap: Tap.Released) {
    let record = HandedPortRecord(tap: HandedPortRecord.HostTap(address: tap.address, mac: tap.mac))
    send(record, descriptors: [tap.descriptor])
  }

  /// If the record cannot be sent, an empty one lets the receiver ask for the next.
  private func send(_ record: HandedPortRecord, descriptors: [Int32]) {
    let text: String? = (try? JSONCoding.compact(record)).map {
      String(decoding: $0, as: UTF8.self)
    }
    if let text, send(text, descriptors: descriptors) { return }
    send("{}")
  }
}

extension HandedPorts {
  /// Takes over a message's descriptors. Returns false, and closes them, if the message is unknown
  /// or they do not match it.
  mutating func add(_ message: DescriptorPassingSocket.Message) -> Bool {
    let record = try? JSONCoding.decode(HandedPortRecord.self, from: Data(message.text.utf8))
    if let port: HandedPortRecord.Memif = record?.memif, memif[port.name] == nil,
      let released = ReleasedMemifPort(port, descriptors: message.descriptors)
    {
      memif[port.name] = released
    } else if let host: HandedPortRecord.HostTap = record?.tap, tap == nil,
      message.descriptors.count == 1
    {
      tap = Tap.Released(descriptor: message.descriptors[0], address: host.address, mac: host.mac)
    } else {
      for descriptor in message.descriptors { Glibc.close(descriptor) }
      return false
    }
    return true
  }
}

extension ReleasedMemifPort {
  /// Returns nil unless the record accounts for exactly these descriptors.
  fileprivate init?(_ record: HandedPortRecord.Memif, descriptors: [Int32]) {
    let clientCount: Int = record.handshake.map { 1 + $0.count(where: \.hasDescriptor) } ?? 0
    guard descriptors.count == (record.hasListener ? 1 : 0) + clientCount else { return nil }
    var rest: ArraySlice<Int32> = descriptors[...]
    self.init(listener: record.hasListener ? rest.popFirst() : nil, client: nil)
    guard let handshake = record.handshake, let socket: Int32 = rest.popFirst() else { return }
    client = MemifConnection(
      socket: socket,
      handshake: handshake.map {
        MemifConnection.Message(
          bytes: Array($0.bytes), descriptor: $0.hasDescriptor ? rest.popFirst() : nil)
      })
  }
}
