// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Glibc
internal import Tables
internal import XDP

/// Finds a working XDP mode by sending test frames from the veth peer.
///
/// Uses its own program and sockets, so test frames never reach a worker or the port's counters.
/// The number of frames and the duration are bounded.
struct XDPModeProbe: ~Copyable {
  /// Frames handed to the kernel in one call.
  static let burstCount = 32
  /// The timeout for one burst. On an idle machine frames arrive immediately.
  static let timeoutMilliseconds = 250
  /// The timeout for all bursts together.
  static let wholeTimeoutMilliseconds = 1000

  private let request: PortRequest
  private let wanted: XDPMode
  private let sender: any TestFrameSending
  private let program: XDPProgram
  private let receiver: XDPSelfTestReceiver
  private var frames: [XDPSelfTestFrames]
  /// The mode in which the test program is currently attached.
  private var attached: AttachMode?
  /// Whether the probe has brought both ends of the veth pair up.
  private var isBegun = false
  private var millisecondsLeft = XDPModeProbe.wholeTimeoutMilliseconds
  private var comparison: XDPModeComparison

  init(
    _ request: PortRequest, _ wanted: XDPMode, by sender: any TestFrameSending, cookie: UInt64,
    frameLengthMax: Int
  ) throws(EngineFailure) {
    let program = try XDPModeProbe.loadedProgram()
    let longest = min(sender.frameLengthMax, request.frameLengthMax, frameLengthMax)
    let receiver = try XDPModeProbe.receiver(request, frameLengthMax: longest)
    do { try receiver.join(program) } catch { throw .program(error) }
    let long = max(longest, XDPSelfTestFrames.lengthMin)
    frames = [XDPSelfTestFrames.lengthMin, long].map { length in
      XDPSelfTestFrames(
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
  ) throws(EngineFailure) -> XDPSelfTestReceiver {
    let length = XDPSelfTestReceiver.memoryLength(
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

  /// Binds the test sockets, retrying while recently closed sockets still hold the queues.
  private static func bind(
    _ umem: UMEM, _ request: PortRequest
  ) throws(XDPError) -> XDPSelfTestReceiver {
    var timeout = request.busyTimeoutMilliseconds
    while true {
      do throws(XDPError) {
        return try XDPSelfTestReceiver(
          umem: umem, interface: request.interface, queueCount: request.queues.receive)
      } catch {
        guard error.number == EBUSY, timeout > 0 else { throw error }
        timeout -= 5
        usleep(5000)
      }
    }
  }

  /// Tests the permitted modes and returns the one to use.
  ///
  /// Always closes its sockets. On success a drop-all program stays attached until the port's
  /// program replaces it; on failure it is detached.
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

  private var modes: [AttachMode] {
    switch wanted {
    case .automatic: [.native, .generic]
    case .native: [.native]
    case .generic: [.generic]
    }
  }

  /// Tries each mode until one delivers frames.
  private mutating func tryModes() throws(EngineFailure) {
    // Attach before the peer can send its first frame.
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

  /// Attaches the test program in `mode`, recording a rejection.
  ///
  /// Switching modes briefly leaves no program attached, so the link is taken down to keep frames
  /// from the host stack.
  private mutating func attach(_ mode: AttachMode) throws(EngineFailure) {
    guard attached != mode, comparison[mode]?.refusal == nil else { return }
    end()
    do throws(AttachError) {
      _ = try program.attach(
        interfaceIndex: request.interfaceIndex,
        requested: mode == .native ? .native : .generic, lifetime: .withDevice)
      attached = mode
    } catch .refused(_, _, _, let errno, let detail) {
      // The program in the other mode has already been detached.
      attached = nil
      var findings = comparison[mode] ?? XDPProbeResult()
      findings.refusal = AttachError.reason(errno, detail)
      comparison[mode] = findings
    } catch {
      throw .attach(error)
    }
  }

  /// Sends one burst of each frame length, stopping at the first failure, and records the results.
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

  /// Polls until the whole burst has arrived or the timeout expires. Returns the number received.
  private mutating func awaitArrival(of count: Int, _ index: Int) -> Int {
    var waits = min(XDPModeProbe.timeoutMilliseconds, millisecondsLeft)
    while true {
      for frame in receiver.take() { frames[index].record(frame) }
      guard frames[index].arrivedCount < count, waits > 0 else { break }
      usleep(1000)
      waits -= 1
      millisecondsLeft -= 1
    }
    return frames[index].arrivedCount
  }
}
