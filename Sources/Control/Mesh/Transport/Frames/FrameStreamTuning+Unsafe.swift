// SPDX-License-Identifier: Apache-2.0

// Safety: each socket option is a plain value, and the kernel reads or writes at most its size.

internal import Glibc
internal import NIOCore

/// Adapts a TCP socket to carrying other connections' packets. Failures only cost speed.
struct FrameStreamTuning {
  private typealias AlgorithmName = SIMD16<UInt8>

  /// The bytes between two calls of `endInterval` from which the stream counts as busy.
  private static let busyLength: Int = 64 << 10
  /// `SO_BUF_LOCK`, since Linux 5.15.
  private static let bufferLock: CInt = 72
  private static let fixedBufferLength: Int = 2 << 20

  private var bytesSentInInterval: Int = 0
  private var wasLastIntervalBusy: Bool = false

  /// Lets the buffers grow with the path, or else enlarges them, and limits unsent data.
  static func configure(_ stream: any Channel) {
    func set(_ option: ChannelOptions.Types.SocketOption, _ value: Int) -> Bool {
      (try? stream.syncOptions?.setOption(option, value: value)) != nil
    }
    _ = set(.tcpOption(.init(rawValue: TCP_NOTSENT_LOWAT)), 64 << 10)
    guard !set(.socketOption(.init(rawValue: bufferLock)), 0) else { return }
    _ = set(.socketOption(.init(rawValue: SO_SNDBUFFORCE)), fixedBufferLength)
    _ = set(.socketOption(.init(rawValue: SO_RCVBUFFORCE)), fixedBufferLength)
    _ = set(.tcpOption(.init(rawValue: TCP_WINDOW_CLAMP)), fixedBufferLength)
  }

  /// Reads `struct tcp_info`, whose declaration in glibc lacks the newer fields.
  static func backlog(of stream: any Channel) -> EventLoopFuture<FrameStreamBacklog> {
    guard let socket = stream as? any SocketOptionProvider else {
      return stream.eventLoop.makeSucceededFuture(FrameStreamBacklog())
    }
    let words: EventLoopFuture<SIMD64<UInt32>> = socket.unsafeGetSocketOption(
      level: .tcp, name: .init(rawValue: TCP_INFO))
    // `tcpi_notsent_bytes`, the halves of `tcpi_pacing_rate`, and `tcpi_rtt`.
    return words.map {
      FrameStreamBacklog(
        unsentLength: Int($0[36]), rate: $0[27] == 0 ? Int($0[26]) : .max,
        roundTrip: .microseconds(Int64($0[17])))
    }.recover { _ in FrameStreamBacklog() }
  }

  mutating func recordSent(_ length: Int) { bytesSentInInterval += length }

  /// Returns whether a busy stream has just become idle.
  mutating func endInterval() -> Bool {
    let isBusy: Bool = bytesSentInInterval >= Self.busyLength
    defer { (bytesSentInInterval, wasLastIntervalBusy) = (0, isBusy) }
    return wasLastIntervalBusy && !isBusy
  }

  /// Returns BBR to its startup phase, by selecting another algorithm for a moment.
  ///
  /// Otherwise BBR takes a container's next slow start for the path's bandwidth, and the two
  /// connections then hold each other back for seconds.
  static func restartBBR(of stream: any Channel) {
    guard let socket = stream as? any SocketOptionProvider else { return }
    let option = NIOBSDSocket.Option(rawValue: TCP_CONGESTION)
    let current: EventLoopFuture<AlgorithmName> = socket.unsafeGetSocketOption(
      level: .tcp, name: option)
    current.assumeIsolated().whenSuccess { algorithm in
      guard algorithm == name("bbr") else { return }
      for next in [name("reno"), algorithm] {
        _ = socket.unsafeSetSocketOption(level: .tcp, name: option, value: next)
      }
    }
  }

  private static func name(_ text: String) -> AlgorithmName {
    AlgorithmName((Array(text.utf8) + [UInt8](repeating: 0, count: 16)).prefix(16))
  }
}
