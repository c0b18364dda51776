// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Synchronization
internal import XDP

/// The engine's record of an open port.
final class OpenPort: Sendable {
  struct Queue: Sendable {
    let number: UInt32
    let worker: Int
    let slot: UInt16
    let socket: QueueSocket
  }

  let request: PortRequest
  /// Its XDP program; nil if it is a port of UDP sockets or of segments.
  let program: PortProgram?
  let queues: [Queue]
  let faults = Mutex<FaultSettings?>(nil)

  init(_ request: PortRequest, program: PortProgram?, queues: [Queue]) {
    // A test's sender has sockets in a container's namespace, which would outlive the container.
    var request = request
    request.modeSource = .driver
    self.request = request
    self.program = program
    self.queues = queues
  }

  /// How its frames come to us.
  var mode: PortMode {
    if case .segments? = queues.first?.socket { return .segments }
    guard let program else { return .sockets }
    return program.mode == .native ? .native : .generic
  }

  /// Why so, in a sentence.
  var reason: String {
    if let program { return program.reason }
    if request.vlanRole == .uplink { return "VLAN \(request.tag) on \(request.interface)" }
    if mode == .segments { return "" }
    let udpPorts = sockets.first?.udpPorts ?? []
    let list = udpPorts.map(String.init).joined(separator: ", ")
    let address = sockets.first.map { $0.options.address.description } ?? ""
    return "UDP \(udpPorts.count == 1 ? "port" : "ports") \(list) of \(address)"
  }

  /// Its parts, if it is a port of UDP sockets.
  var sockets: [SocketPort] {
    queues.compactMap { queue in
      if case .datagrams(let socket) = queue.socket { socket } else { nil }
    }
  }
}

/// What stands behind the rings of a queue, as its owner sees it.
enum QueueSocket: Sendable {
  case packet(XDPSocket)
  case datagrams(SocketPort)
  case segments(SegmentQueue)

  /// Whether the driver reads and writes the frames in place.
  var isZeroCopy: Bool {
    if case .packet(let socket) = self { socket.isZeroCopy } else { false }
  }

  /// What the kernel counted against it.
  func kernelDrops() -> KernelDrops {
    switch self {
    case .packet(let socket): socket.kernelDrops()
    case .datagrams(let socket): socket.kernelDrops()
    case .segments(let queue): queue.kernelDrops()
    }
  }

  func close() {
    switch self {
    case .packet(let socket): socket.close()
    case .datagrams(let socket): socket.close()
    case .segments: break
    }
  }
}

/// The XDP program of a port, on its interface until it is detached once.
final class PortProgram: Sendable {
  let program: XDPProgram
  let mode: AttachMode
  let reason: String
  /// The kernel's number of the program.
  let identifier: UInt32
  private let attachment: Mutex<Slot>

  private struct Slot: ~Copyable {
    var attachment: Attachment?
  }

  /// Attaches a program to a port's interface: to the underlay for as long as this process lives,
  /// to a station's for as long as the interface does.
  init(
    _ program: consuming XDPProgram, for request: PortRequest, _ settled: SettledMode
  ) throws(EngineFailure) {
    let made: Attachment
    do {
      made = try program.attach(
        interfaceIndex: request.interfaceIndex, requested: settled.mode,
        lifetime: request.kind == .underlay ? .withProcess : .withDevice)
    } catch {
      throw .attach(error)
    }
    mode = made.mode
    reason = settled.reason(of: made)
    identifier = made.programIdentifier
    attachment = Mutex(Slot(attachment: made))
    self.program = program
  }

  /// Detaches; gives why it could not.
  ///
  /// That the program or the interface is gone already, or that somebody put another program there,
  /// is no error.
  func detach() -> EngineFailure? {
    attachment.withLock { slot in
      guard let attachment = slot.attachment.take() else { return nil }
      do throws(AttachError) {
        try attachment.detach()
      } catch .noInterface, .foreignProgram {
        return nil
      } catch {
        return .attach(error)
      }
      return nil
    }
  }
}
