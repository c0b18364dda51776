// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A worker's report of a new or moved MAC address.
///
/// Events are dropped if the ring is full; the address's next frame raises another.
public struct MACLearnEvent: BitwiseCopyable, Sendable, Equatable {
  /// The address as `MACAddress.bits`.
  public let mac: UInt64
  public let location: Location
  /// Pads the record to 16 bytes.
  private let reserved: UInt32

  @inlinable
  public init(mac: UInt64, location: Location) {
    self.init(mac: mac, location: location, reserved: 0)
  }

  @usableFromInline
  init(mac: UInt64, location: Location, reserved: UInt32) {
    self.mac = mac
    self.location = location
    self.reserved = reserved
  }
}

/// A worker's report of a heartbeat or probe received directly from a neighbour.
///
/// On an encrypted link the frame has been authenticated. Reports are dropped if the ring is full.
public struct ControlFrame: BitwiseCopyable, Sendable, Equatable {
  public enum Kind: UInt8, BitwiseCopyable, Sendable {
    /// Shows that the link works.
    case heartbeat
    /// Shows that the underlay delivers fragments.
    case fragmentationTest
    /// A fragmentation probe whose payload is not all zero.
    case damagedFragmentationTest
    /// A path MTU probe.
    case lengthTest
  }

  /// The sender's `PeerName.bits`.
  public let name: UInt64
  /// A heartbeat's mesh connection ID, otherwise 0.
  public let connectionUID: UInt64
  /// The outer source address.
  public let sourceAddress: UnderlayAddress
  public let frameLength: UInt32
  /// The outer source port.
  public let sourcePort: UInt16
  /// The length field of a VXLAN heartbeat, otherwise 0.
  public let announcedLength: UInt16
  public let kind: Kind
  public let overlay: Overlay
  /// Whether a sleeve frame's outer header has the congestion mark CE.
  public let isMarked: Bool
  private let reserved: UInt8

  public init(
    name: PeerName, overlay: Overlay, kind: Kind, source: UnderlaySocketAddress, frameLength: Int,
    announcedLength: UInt16 = 0, connectionUID: UInt64 = 0, isMarked: Bool = false
  ) {
    self.name = name.bits
    self.connectionUID = connectionUID
    sourceAddress = source.address
    self.frameLength = UInt32(truncatingIfNeeded: frameLength)
    sourcePort = source.port
    self.announcedLength = announcedLength
    self.kind = kind
    self.overlay = overlay
    self.isMarked = isMarked
    reserved = 0
  }
}

/// A request from the control plane to send a heartbeat or probe to a neighbour.
///
/// Apart from the heartbeat fields the frame is all zero, including its Ethernet header.
public struct ControlFrameRequest: BitwiseCopyable, Sendable, Equatable {
  /// The neighbour's `PeerName.bits`.
  public let name: UInt64
  /// A heartbeat's mesh connection ID, otherwise 0.
  public let connectionUID: UInt64
  /// The length to send, including the Ethernet header: 14 to 65,535 bytes.
  public let frameLength: UInt32
  public let overlay: Overlay
  /// True for a heartbeat, false for a path MTU or fragmentation probe.
  public let isHeartbeat: Bool
  /// Whether the underlay may fragment the packet.
  public let isFragmentable: Bool
  /// The number of the `Lane` whose source port is probed, or 255 to send from the mesh port.
  private let laneNumber: UInt8
  /// The path to probe in place of the sleeve link's own; nil for the link's path.
  public var path: ProbePath?
  /// The ECN field of a sleeve frame's outer header.
  public var ecn: UInt8 = 0

  /// The lane whose source port the frame is sent from; nil for the mesh port.
  public var probedLane: Lane? {
    laneNumber < Lane.count ? Lane(Int(laneNumber), marking: .sourcePort) : nil
  }

  public init(
    name: PeerName, overlay: Overlay, frameLength: Int, connectionUID: UInt64? = nil,
    isFragmentable: Bool = false, lane: UInt8? = nil
  ) {
    self.name = name.bits
    self.connectionUID = connectionUID ?? 0
    self.frameLength = UInt32(clamping: frameLength)
    self.overlay = overlay
    isHeartbeat = connectionUID != nil
    self.isFragmentable = isFragmentable
    laneNumber = lane.map { $0 % UInt8(Lane.count) } ?? .max
  }
}

/// A command from the engine to a worker. Commands execute in order at the start of an iteration.
public struct WorkerCommand: BitwiseCopyable, Sendable, Equatable {
  public enum Kind: UInt16, BitwiseCopyable, Sendable {
    /// Start polling the queue in `slot`.
    case startQueue
    /// Stop receiving and transmitting on the queue.
    case stopQueue
    /// Forward the frames that the queue has buffered, and stop it, so that it can move.
    case releaseQueue
    /// Hold the frames for `port`, one of whose queues is about to arrive.
    case startParking
    /// Send the held frames.
    case stopParking
    /// Free the chunks that the closed queue still held.
    case reclaimQueue
    /// Hand frames for `port` to the worker with index `slot`, or drop them if its link is down.
    case startHandingOver
    /// Stop handing off frames for `port`.
    case stopHandingOver
    /// Apply the slot's staged fault settings.
    case setFaults
    /// Start reading the punt sockets.
    case startPuntPath
    /// Leave punted frames in their queues until `startPuntPath`.
    case pausePuntPath
    /// Start the staged trace request.
    case startTrace
    case stopTrace
    /// Apply the staged flow monitoring and capture settings.
    case watch
    /// Exit the worker's loop.
    case stop
  }

  public let kind: Kind
  /// The affected port table slot, or 0 if unused.
  public let slot: UInt16
  /// The affected port, for handoff commands.
  public let port: PortIndex

  public init(_ kind: Kind, slot: UInt16 = 0, port: PortIndex = PortIndex(0)) {
    self.kind = kind
    self.slot = slot
    self.port = port
  }
}
