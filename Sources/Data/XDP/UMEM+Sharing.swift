// SPDX-License-Identifier: Apache-2.0

internal import Tables

extension UMEM {
  /// Throws unless sockets on these interfaces can share a UMEM.
  ///
  /// This needs Linux 5.10 and is the newest kernel feature that Weft requires.
  public static func trySharing(among interfaces: [String]) throws {
    let umem = try UMEM(memory: MappedMemory(length: 16 * chunkLength, name: "weft-trial"))
    var sockets: [XDPSocket] = []
    defer { for socket in sockets.reversed() { socket.close() } }
    for interface in interfaces {
      let options = XDPSocket.Options(interface: interface, queue: 0, ringCapacity: 16)
      sockets.append(try XDPSocket(umem: umem, options: options))
    }
  }
}
