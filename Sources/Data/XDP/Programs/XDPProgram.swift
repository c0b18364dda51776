// SPDX-License-Identifier: Apache-2.0

internal import CPrograms
internal import CXDP
internal import Glibc

/// An XDP program in the kernel, with its maps, and not yet on any interface.
///
/// Every interface needs one of its own, since the map of sockets is keyed by queue alone. The
/// value owns their descriptors; an attachment keeps the program and its maps alive beyond it, and
/// the value is what they can be changed with.
public struct XDPProgram: ~Copyable, Sendable {
  /// Which program it is.
  public let kind: ProgramKind

  /// The program's descriptor, owned by this value.
  public let programDescriptor: CInt

  /// The map from queue to socket.
  private let socketsDescriptor: CInt

  /// `overlay_addresses` or `missed`, by kind.
  let mapDescriptor: CInt

  /// `security_associations` of the underlay; -1 for a port.
  let securityDescriptor: CInt

  /// Queues of one interface that can have a socket.
  public static var queueCount: UInt32 { UInt32(CPROGRAMS_QUEUE_COUNT) }

  /// Loads the embedded object of this kind into the kernel.
  ///
  /// - `isMultiPiece`: whether its sockets take frames in several pieces. Where they do not, the
  ///   underlay's program leaves to the host what they would lose.
  public init(
    _ kind: ProgramKind, isMultiPiece: Bool = UMEM.isMultiPieceKnown
  ) throws(ProgramError) {
    let (result, loaded) = kind.load(
      isMultiPiece: isMultiPiece, map: XDPProgram.mapName(kind),
      securityMap: XDPProgram.securityMapName)
    guard result >= 0 else {
      let detail = lastWarnings()
      guard result != -EPERM, result != -EACCES else {
        throw .permission(call: "loading the XDP program '\(kind)'")
      }
      throw .loading(kind, errno: -result, detail: detail)
    }
    self.kind = kind
    programDescriptor = loaded.program
    socketsDescriptor = loaded.sockets
    mapDescriptor = loaded.map
    securityDescriptor = loaded.second_map
  }

  deinit {
    for descriptor in [programDescriptor, socketsDescriptor, mapDescriptor, securityDescriptor]
    where descriptor >= 0 { _ = close(descriptor) }
  }

  /// The name of the map that only this kind has.
  static func mapName(_ kind: ProgramKind) -> String {
    switch kind {
    case .underlay: "overlay_addresses"
    case .port: "missed"
    }
  }

  /// The name of the map of security associations, which the underlay has besides.
  static let securityMapName = "security_associations"

  private var sockets: BPFMap<UInt32> {
    BPFMap(descriptor: socketsDescriptor, name: "sockets")
  }

  /// Sends the frames of a receive queue to an AF_XDP socket, in place of an earlier one.
  ///
  /// The socket must have its RX ring and be bound to this queue of the interface that the program
  /// is on: frames for a socket that is bound to something else are lost without a counter. A
  /// socket that is closed leaves the map by itself.
  public borrowing func setSocket(
    _ socketDescriptor: CInt, queue: UInt32
  ) throws(ProgramError) {
    try requireQueue(queue)
    try sockets.set(UInt32(bitPattern: socketDescriptor), for: queue, "setting queue \(queue)")
  }

  /// Takes the socket of a queue out; that there is none is no error.
  public borrowing func removeSocket(queue: UInt32) throws(ProgramError) {
    try requireQueue(queue)
    try sockets.remove(queue, "clearing queue \(queue)")
  }

  /// Frames that this program of kind `.port` dropped since no socket was there, of all CPUs.
  ///
  /// It begins at 0 with the program: read it before a program is replaced.
  public borrowing func missedCount() throws(ProgramError) -> UInt64 {
    precondition(kind == .port, "only a port drops frames that have no socket to go to")
    return try BPFMap<UInt32>(descriptor: mapDescriptor, name: XDPProgram.mapName(.port)).sum()
  }

  private borrowing func requireQueue(_ queue: UInt32) throws(ProgramError) {
    guard queue < XDPProgram.queueCount else {
      throw .queueOutOfRange(queue: queue, count: XDPProgram.queueCount)
    }
  }
}
