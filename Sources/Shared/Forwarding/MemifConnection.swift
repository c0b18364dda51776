// SPDX-License-Identifier: Apache-2.0

/// All that another daemon needs to serve a memif client. The rings hold their own positions.
public struct MemifConnection: Sendable, Equatable {
  /// A control message as the client sent it.
  public struct Message: Sendable, Equatable {
    public var bytes: [UInt8]
    /// The region's file or the ring's eventfd.
    public var descriptor: Int32?

    public init(bytes: [UInt8], descriptor: Int32?) {
      self.bytes = bytes
      self.descriptor = descriptor
    }
  }

  /// The client's control socket.
  public var socket: Int32
  /// The client's handshake, which may be unfinished.
  public var handshake: [Message]

  public init(socket: Int32, handshake: [Message]) {
    self.socket = socket
    self.handshake = handshake
  }

  public var descriptors: [Int32] { [socket] + handshake.compactMap(\.descriptor) }
}

/// A memif port that was closed without telling its client. The holder must close the descriptors.
public struct ReleasedMemifPort: Sendable, Equatable {
  public var listener: Int32?
  public var client: MemifConnection?

  public init(listener: Int32?, client: MemifConnection?) {
    self.listener = listener
    self.client = client
  }

  public var descriptors: [Int32] { [listener].compactMap(\.self) + (client?.descriptors ?? []) }
}
