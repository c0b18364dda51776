// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Inet

/// A UDP socket with its DF and GSO state.
struct UDPSocket: BitwiseCopyable {
  /// Negative for an unused entry.
  let descriptor: CInt
  let udpPort: UInt16
  /// A second socket on the port that never sets DF, or negative. DF is an option of the socket, so
  /// workers that share one cannot switch it.
  var fragmentingDescriptor: CInt = -1
  /// Whether `descriptor` sends without the DF bit.
  private var mayFragment: Bool = false
  /// The largest segment size for which UDP GSO is used, or 0 if GSO is off.
  private var segmentLengthMax: UInt32
  /// Messages sent without GSO since `segmentLengthMax` was lowered.
  private var singleCount: UInt32 = 0
  /// Consecutive GSO sends that failed because of the route.
  private var uncutCount: UInt32 = 0
  private let hasSegmentation: Bool

  init(descriptor: CInt, udpPort: UInt16, hasSegmentation: Bool) {
    self.descriptor = descriptor
    self.udpPort = udpPort
    self.hasSegmentation = hasSegmentation
    segmentLengthMax = hasSegmentation ? .max : 0
  }

  static var none: UDPSocket { UDPSocket(descriptor: -1, udpPort: 0, hasSegmentation: false) }

  /// Returns a descriptor that sends with or without the DF bit.
  mutating func sender(mayFragment: Bool) -> CInt {
    guard mayFragment != self.mayFragment else { return descriptor }
    guard fragmentingDescriptor < 0 else { return fragmentingDescriptor }
    self.mayFragment = mayFragment
    _ = clinux_set_fragmentation(descriptor, mayFragment)
    return descriptor
  }

  /// Returns whether to use UDP GSO for this segment size.
  mutating func cuts(_ length: UInt32) -> Bool {
    guard length > segmentLengthMax else { return length > 0 && hasSegmentation }
    singleCount &+= 1
    if hasSegmentation, singleCount >= UDPSocket.singleCountMax {
      segmentLengthMax = .max
      singleCount = 0
    }
    return false
  }

  /// Lowers the GSO segment size limit after the kernel rejected `length`.
  ///
  /// The limit depends on the egress interface, so larger sizes are retried later.
  mutating func recordGSOSizeRejected(_ length: UInt32) {
    segmentLengthMax = min(segmentLengthMax, length &- 1)
    singleCount = 0
  }

  mutating func recordGSOSuccess() { uncutCount = 0 }

  /// Records a GSO failure caused by the route rather than the segment size.
  ///
  /// Other routes may work, so GSO is suspended only after many consecutive failures.
  mutating func recordGSOFailure() {
    uncutCount = min(uncutCount &+ 1, UDPSocket.uncutCountMax)
    guard uncutCount == UDPSocket.uncutCountMax else { return }
    segmentLengthMax = 0
    singleCount = 0
  }

  private static var uncutCountMax: UInt32 { 64 }
  private static var singleCountMax: UInt32 { 4096 }
}

/// A queue's sockets, at stable indices.
struct UDPSockets: ~Copyable {
  /// The size equals `UDPQueueOwner.udpPortCountMax`.
  private var sockets = [32 of UDPSocket](repeating: .none)
  /// One past the highest index in use.
  private(set) var placeCount = 0
  private let lanes: LaneSockets.Table

  init(lanes: LaneSockets.Table) { self.lanes = lanes }

  subscript(place: Int) -> UDPSocket {
    get { sockets[place] }
    set { sockets[place] = newValue }
  }

  mutating func set(_ socket: UDPSocket, at place: Int) {
    self[place] = socket
    placeCount = UDPQueueOwner.udpPortCountMax
    while placeCount > 0, self[placeCount &- 1].descriptor < 0 { placeCount &-= 1 }
  }

  func place(of udpPort: UInt16) -> Int? {
    for place in 0..<placeCount where self[place].udpPort == udpPort {
      if self[place].descriptor >= 0 { return place }
    }
    return nil
  }

  /// Selects the socket for a datagram's source port. A lane that cannot have its port is marked by
  /// `extraHops` instead.
  func exit(
    from udpPort: UInt16, isVXLAN: Bool, mayFragment: Bool
  ) -> (exit: UDPExit, extraHops: UInt8) {
    var exit = UDPExit(mayFragment: mayFragment)
    let lane = Int(udpPort &- Lane.firstPort)
    if let place: Int = place(of: udpPort) {
      exit.socket = UInt8(truncatingIfNeeded: place)
    } else if isVXLAN {
      if lanes.sendsVXLAN, !mayFragment { exit.lane = lanes.descriptor(of: lane % Lane.count) }
    } else if lane < Lane.count {
      exit.socket = UInt8(truncatingIfNeeded: place(of: lanes.meshPort) ?? 0)
      if lanes.sendsLanes, !mayFragment { exit.lane = lanes.descriptor(of: lane) }
      if exit.lane < 0 { return (exit, UInt8(truncatingIfNeeded: lane)) }
    }
    return (exit, 0)
  }

  mutating func descriptor(for exit: UDPExit) -> CInt {
    exit.lane >= 0 ? exit.lane : self[Int(exit.socket)].sender(mayFragment: exit.mayFragment)
  }
}

/// What the datagrams of one system call have in common.
struct UDPExit: BitwiseCopyable, Equatable {
  /// The descriptor of a lane's socket, or negative if `socket` sends.
  var lane: CInt = -1
  /// An index into `UDPSockets`, whose GSO state also applies to `lane`.
  var socket: UInt8 = 0
  var mayFragment: Bool
}

struct OutgoingDatagram: BitwiseCopyable {
  /// The frame, including its outer headers.
  var frame: Frame
  /// The destination address digest, destination port and source port, packed.
  var flow: UInt64
  /// The local address. 0.0.0.0 lets the kernel choose.
  var source: UnderlayAddress
  var destination: UnderlayAddress
  /// The payload length.
  var length: UInt32
  var exit: UDPExit
  var trafficClass: UInt8
  /// Whether the datagram has been assigned to an `OutgoingMessage`.
  var isPlanned = false
  /// The TTL or hop limit, or 0 for the host's default.
  var timeToLive: UInt8

  var headerLength: Int { Int(frame.length &- length) }
  var destinationPort: UInt16 { UInt16(truncatingIfNeeded: flow >> 16) }
}

/// One message to send: a single datagram, or UDP GSO segments of one flow and equal length. The
/// last segment may be shorter.
struct OutgoingMessage: BitwiseCopyable {
  /// The argument for `clinux_send_datagrams`.
  var sent: clinux_sent_datagrams
  /// The `OutgoingDatagram.flow` (destination and ports) that all its datagrams share.
  var flow: UInt64
  /// The total payload length.
  var length: UInt32
  /// The number of datagrams.
  var count: UInt32
  var exit: UDPExit
  /// Whether GSO failed, so that the datagrams are sent individually.
  var isSplit = false
  /// Whether the segment size may have caused the GSO failure.
  var mayBeTooLong = false
  var isDone = false
}

extension clinux_address {
  init(_ address: UnderlayAddress) { self.init(high: address.mapped.high, low: address.mapped.low) }
}

extension UnderlayAddress {
  init(_ address: clinux_address) { self.init(IPv6Address(high: address.high, low: address.low)) }
}
