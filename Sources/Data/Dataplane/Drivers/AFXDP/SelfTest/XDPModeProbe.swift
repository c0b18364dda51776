// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Glibc
internal import Tables
internal import XDP

/// Tries the modes in which a port's program can run, with test frames from the pair's other end.
///
/// It has a program and sockets of its own, so that nothing of it reaches a worker or the port's
/// counters. Its frames are bounded in number, and so is the time it waits for them.
struct XDPModeProbe: ~Copyable {
  /// Frames handed to the kernel in one call.
  static let burstCount = 32
  /// How long frames are waited for that do not arrive at once, as they do on an idle machine.
  static let timeoutMilliseconds = 250
  /// How long that may be in all.
  static let wholeTimeoutMilliseconds = 1000

  private let request: PortRequest
  private let wanted: XDPMode
  private let sender: any TestFrameSending
  private let program: XDPProgram
  private let receiver: ProbeReceiver
  private var frames: [TestFrames]
  /// The mode in which the program is on the interface now.
  private var attached: AttachMode?
  /// Whether both ends are up, by us.
  private var isBegun = false
  private var timeoutLeft = XDPModeProbe.wholeTimeoutMilliseconds
  private var comparison: XDPModeComparison

  /// Prepares a trial of the modes that `wanted` leaves open.
  init(
    _ request: PortRequest, _ wanted: XDPMode, by sender: any TestFrameSending, cookie: UInt64,
    frameLengthMax: Int
  ) throws(EngineFailure) {
    let program = try XDPModeProbe.loadedProgram()
    let longest = min(sender.frameLengthMax, request.frameLengthMax, frameLengthMax)
    let receiver = try XDPModeProbe.receiver(request, frameLengthMax: longest)
    do { try receiver.join(program) } catch { throw .program(error) }
    let long = max(longest, TestFrames.lengthMin)
    frames = [TestFrames.lengthMin, long].map { length in
      TestFrames(
        from: sender.source, to: sender.destination, cookie: cookie, length: length)
    }
    self.request = request
    self.wanted = wanted
    self.sender = sender
    self.program = program
    self.receiver = receiver
    comparison = XDPModeComparison()
  }

  private static func loadedProgram() throws(EngineFailure) -> XDPProgram {
    do { return try XDPProgram(.port) } catch { throw .program(error) }
  }

  private static func receiver(
    _ request: PortRequest, frameLengthMax: Int
  ) throws(EngineFailure) -> ProbeReceiver {
    let length = ProbeReceiver.memoryLength(
      queueCount: request.queues.receive, frameLengthMax: frameLengthMax)
    let memory: MappedMemory
    do { memory = try MappedMemory(length: length, name: "weft-trial") } catch {
      throw .memory(error)
    }
    do throws(XDPError) {
      return try bind(UMEM(memory: memory), request)
    } catch {
      throw .socket(error)
    }
  }

  /// Waits for queues whose last sockets were closed only just now, as the real bind does.
  private static func bind(
    _ umem: UMEM, _ request: PortRequest
  ) throws(XDPError) -> ProbeReceiver {
    var timeout = request.busyTimeoutMilliseconds
    while true {
      do throws(XDPError) {
        return try ProbeReceiver(
          umem: umem, interface: request.interface, queueCount: request.queues.receive)
      } catch {
        guard error.number == EBUSY, timeout > 0 else { throw error }
        timeout -= 5
        usleep(5000)
      }
    }
  }

  /// Tries what the options leave open and gives the mode to use.
  ///
  /// Whatever it gives or throws, its sockets are closed. Unless it throws, a program of ours is on
  /// the interface, which drops all frames until the port's own replaces it, or both ends are as
  /// they were before.
  mutating func run() throws(EngineFailure) -> SelectedXDPMode {
    defer { receiver.close() }
    do throws(EngineFailure) {
      try tryModes()
      guard let mode = comparison.choice else {
        throw .noModeCarries(interface: request.interface, failures: comparison.failures)
      }
      return SelectedXDPMode(
        mode: mode == .native ? .native : .generic,
        reason: comparison.reason(for: mode, isAskedFor: wanted != .automatic))
    } catch {
      if attached != nil {
        _ = try? XDPAttachment.detachOwn(interfaceIndex: request.interfaceIndex)
      }
      throw error
    }
  }

  /// The modes to try, in this order.
  private var modes: [AttachMode] {
    switch wanted {
    case .automatic: [.native, .generic]
    case .native: [.native]
    case .generic: [.generic]
    }
  }

  /// One mode after the other, until one carries frames.
  private mutating func tryModes() throws(EngineFailure) {
    // The program is there before the first frame of the other end can be.
    for mode in modes where attached == nil { try attach(mode) }
    guard attached != nil else { return }
    defer { end() }
    for mode in modes where comparison.choice == nil { try sendBursts(in: mode) }
  }

  private mutating func begin() throws(EngineFailure) {
    guard !isBegun else { return }
    isBegun = true
    do { try sender.begin() } catch {
      throw .selfTest(interface: request.interface, problem: "\(error)")
    }
  }

  private mutating func end() {
    guard isBegun else { return }
    isBegun = false
    sender.end()
  }

  /// Puts the program on the interface in this mode; a refusal is noted.
  ///
  /// From one mode to the other the interface has no program for a moment: its ends are down then,
  /// so that the host takes nothing meanwhile.
  private mutating func attach(_ mode: AttachMode) throws(EngineFailure) {
    guard attached != mode, comparison[mode]?.refusal == nil else { return }
    end()
    do throws(AttachError) {
      _ = try program.attach(
        interfaceIndex: request.interfaceIndex,
        requested: mode == .native ? .native : .generic, lifetime: .withDevice)
      attached = mode
    } catch .refused(_, _, _, let errno, let detail) {
      // The one in the other mode went first.
      attached = nil
      var findings = comparison[mode] ?? XDPProbeResult()
      findings.refusal = AttachError.reason(errno, detail)
      comparison[mode] = findings
    } catch {
      throw .attach(error)
    }
  }

  /// One burst of each length, until one fails; notes what arrived.
  private mutating func sendBursts(in mode: AttachMode) throws(EngineFailure) {
    try attach(mode)
    guard attached == mode else { return }
    try begin()
    var findings = comparison[mode] ?? XDPProbeResult()
    defer { comparison[mode] = findings }
    for index in frames.indices where findings.sentCount == 0 || findings.carries {
      let burst = frames[index].next(XDPModeProbe.burstCount)
      let sent: Int
      do { sent = try sender.send(burst, length: frames[index].length) } catch {
        throw .selfTest(interface: request.interface, problem: "\(error)")
      }
      let arrived = awaitArrival(of: sent, index)
      findings.sentCount += sent
      findings.arrivedCount += arrived
    }
  }

  /// Takes what arrives until all of a burst is there, or none of the rest comes any more.
  private mutating func awaitArrival(of count: Int, _ index: Int) -> Int {
    var waits = min(XDPModeProbe.timeoutMilliseconds, timeoutLeft)
    while true {
      for frame in receiver.take() { frames[index].record(frame) }
      guard frames[index].arrivedCount < count, waits > 0 else { break }
      usleep(1000)
      waits -= 1
      timeoutLeft -= 1
    }
    return frames[index].arrivedCount
  }
}
