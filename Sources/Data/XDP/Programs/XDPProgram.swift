// SPDX-License-Identifier: Apache-2.0

internal import CPrograms
internal import CXDP
internal import Glibc

/// A loaded XDP program and its maps.
///
/// Each interface needs its own instance, because the socket map is keyed only by queue. This value
/// owns the descriptors. An attachment keeps the program alive after this value is destroyed, but
/// the maps can then no longer be updated.
public struct XDPProgram: ~Copyable, Sendable {
  public let kind: ProgramKind

  /// The program's descriptor, owned by this value.
  public let programDescriptor: CInt

  /// The map from queue to socket.
  private let socketsDescriptor: CInt

  /// The BPF map `overlay_addresses` on the underlay, or `missed` on an access port.
  let mapDescriptor: CInt

  /// The BPF map `security_associations` on the underlay; -1 on an access port.
  let securityDescriptor: CInt

  /// The capacity of the socket map.
  public static var queueCount: UInt32 { UInt32(CPROGRAMS_QUEUE_COUNT) }

  /// Loads the embedded BPF object into the kernel.
  ///
  /// If `isMultiBuffer` is false, the underlay program passes multi-buffer frames to the host
  /// stack, because its sockets would drop them.
  public init(
    _ kind: ProgramKind, isMultiBuffer: Bool = UMEM.isMultiBufferSupported
  ) throws(ProgramError) {
    let (result, loaded) = kind.load(
      isMultiBuffer: isMultiBuffer, map: XDPProgram.mapName(kind),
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

  static let securityMapName = "security_associations"

  private var sockets: BPFMap<UInt32> {
    BPFMap(descriptor: socketsDescriptor, name: "sockets")
  }

  /// Redirects an RX queue to an AF_XDP socket, replacing any previous one.
  ///
  /// The socket must have an RX ring and be bound to this queue and interface, or frames are
  /// dropped silently. Closing a socket removes it from the map.
  public borrowing func setSocket(
    _ socketDescriptor: CInt, queue: UInt32
  ) throws(ProgramError) {
    try requireQueue(queue)
    try sockets.set(UInt32(bitPattern: socketDescriptor), for: queue, "setting queue \(queue)")
  }

  /// Removes a queue's socket, if any.
  public borrowing func removeSocket(queue: UInt32) throws(ProgramError) {
    try requireQueue(queue)
    try sockets.remove(queue, "clearing queue \(queue)")
  }

  /// Returns the frames that this port program dropped for lack of a socket.
  ///
  /// The counter belongs to the program, so read it before replacing the program.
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
