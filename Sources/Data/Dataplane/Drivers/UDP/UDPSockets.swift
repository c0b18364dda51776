// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Inet

/// A UDP socket, and what is known of it.
struct UDPSocket: BitwiseCopyable {
  /// The socket; negative if there is none.
  let descriptor: CInt
  /// The port it is bound to.
  let udpPort: UInt16
  /// Whether what it sends leaves without DF.
  private(set) var mayFragment = false
  /// Datagrams of at most so many bytes are left to the kernel to be cut; 0 if it cannot.
  private var segmentLengthMax: UInt32
  /// Messages that `segmentLengthMax` kept from being joined since it was lowered.
  private var singleCount: UInt32 = 0
  /// Messages since one was cut that the kernel did not cut because of the way they take.
  private var uncutCount: UInt32 = 0
  private let hasSegmentation: Bool

  init(descriptor: CInt, udpPort: UInt16, hasSegmentation: Bool) {
    self.descriptor = descriptor
    self.udpPort = udpPort
    self.hasSegmentation = hasSegmentation
    segmentLengthMax = hasSegmentation ? .max : 0
  }

  /// No socket.
  static var none: UDPSocket { UDPSocket(descriptor: -1, udpPort: 0, hasSegmentation: false) }

  /// Has what is sent from here on leave with DF or without.
  mutating func setFragmentation(_ mayFragment: Bool) {
    guard mayFragment != self.mayFragment else { return }
    self.mayFragment = mayFragment
    _ = clinux_set_fragmentation(descriptor, mayFragment)
  }

  /// Whether datagrams of this length are left to the kernel to be cut.
  mutating func cuts(_ length: UInt32) -> Bool {
    guard length > segmentLengthMax else { return length > 0 && hasSegmentation }
    singleCount &+= 1
    if hasSegmentation, singleCount >= UDPSocket.singleCountMax {
      segmentLengthMax = .max
      singleCount = 0
    }
    return false
  }

  /// The kernel did not cut a message into datagrams of this length, but takes them one by one.
  ///
  /// How long they may be depends on the interface; so others are tried again after a while.
  mutating func refusedToCut(_ length: UInt32) {
    segmentLengthMax = min(segmentLengthMax, length &- 1)
    singleCount = 0
  }

  /// The kernel cut a message.
  mutating func didCut() { uncutCount = 0 }

  /// The kernel did not cut a message, because of the way it takes and not of its length.
  ///
  /// Other ways may be better; so only after many in a row nothing is left to it for a while.
  mutating func failedToCut() {
    uncutCount = min(uncutCount &+ 1, UDPSocket.uncutCountMax)
    guard uncutCount == UDPSocket.uncutCountMax else { return }
    segmentLengthMax = 0
    singleCount = 0
  }

  private static var uncutCountMax: UInt32 { 64 }
  private static var singleCountMax: UInt32 { 4096 }
}

/// The sockets of a queue, in places that do not change.
struct UDPSockets: ~Copyable {
  /// `UDPQueueOwner.udpPortCountMax` places.
  private var sockets = [32 of UDPSocket](repeating: .none)
  /// The places up to the last that has a socket.
  private(set) var placeCount = 0

  subscript(place: Int) -> UDPSocket {
    get { sockets[place] }
    set { sockets[place] = newValue }
  }

  /// Puts a socket, or `UDPSocket.none`, in a place.
  mutating func set(_ socket: UDPSocket, at place: Int) {
    self[place] = socket
    placeCount = UDPQueueOwner.udpPortCountMax
    while placeCount > 0, self[placeCount &- 1].descriptor < 0 { placeCount &-= 1 }
  }

  /// The first place without a socket.
  var freePlace: Int? {
    var place = 0
    while place < UDPQueueOwner.udpPortCountMax, self[place].descriptor >= 0 { place &+= 1 }
    return place < UDPQueueOwner.udpPortCountMax ? place : nil
  }

  /// The place of the socket that is bound to a UDP port.
  func place(of udpPort: UInt16) -> Int? {
    for place in 0..<placeCount where self[place].udpPort == udpPort {
      if self[place].descriptor >= 0 { return place }
    }
    return nil
  }
}

/// A datagram that is about to be sent.
struct OutgoingDatagram: BitwiseCopyable {
  /// It, with its headers.
  var frame: Frame
  /// The destination's digest and port, and our own port.
  var flow: UInt64
  /// Our own address; 0.0.0.0 lets the kernel choose.
  var source: UnderlayAddress
  var destination: UnderlayAddress
  /// Bytes behind the headers.
  var length: UInt32
  var mayFragment: Bool
  /// DSCP and ECN.
  var trafficClass: UInt8
  /// Whether it is part of a message.
  var isPlanned = false
  /// The place of the socket it leaves through.
  var socket: UInt8

  /// Bytes of its headers.
  var headerLength: Int { Int(frame.length &- length) }
  var destinationPort: UInt16 { UInt16(truncatingIfNeeded: flow >> 16) }
}

/// Datagrams that one message carries: one of any length, or several of one flow and length, of
/// which the last may be shorter.
struct OutgoingMessage: BitwiseCopyable {
  /// What the kernel is told.
  var sent: clinux_sent_datagrams
  var flow: UInt64
  /// Bytes of all datagrams.
  var length: UInt32
  /// Datagrams.
  var count: UInt32
  var socket: UInt8
  var mayFragment: Bool
  /// Whether the kernel would not cut it, so that its datagrams go one by one.
  var isSplit = false
  /// Whether that may be because they are too long for it.
  var mayBeTooLong = false
  /// Whether nothing of it is left to be done.
  var isDone = false
}

extension clinux_address {
  init(_ address: UnderlayAddress) { self.init(high: address.mapped.high, low: address.mapped.low) }
}

extension UnderlayAddress {
  init(_ address: clinux_address) { self.init(IPv6Address(high: address.high, low: address.low)) }
}
