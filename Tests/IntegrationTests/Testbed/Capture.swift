// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport

/// A packet capture of an interface, analysed by tshark with checksum verification.
final class Capture {
  /// Limits the capture to keep analysis fast.
  static let frameCountMax = 20_000

  private let file: URL
  private let recorder: RunningProcess

  /// Starts capturing.
  init(_ interface: String, in namespace: TestNamespace) throws {
    file = try Leftovers.scratch().appendingPathComponent("\(namespace.name).pcap")
    let options = "-n -U --immediate-mode -B 32768 -s 0 -c \(Self.frameCountMax)"
    recorder = try namespace.start(
      words("tcpdump -Z root \(options) -i \(interface) -w") + [file.path])
    try recorder.expect("listening on")
  }

  deinit { try? FileManager.default.removeItem(at: file) }

  /// Stops capturing after half a second without traffic.
  func stop() {
    var length = -1
    var deadline = PollingDeadline(after: .seconds(30), interval: .milliseconds(500))
    while length != lengthNow {
      length = lengthNow
      guard deadline.pause() else { break }
    }
    recorder.stop(with: SIGINT)
  }

  private var lengthNow: Int {
    let attributes = try? FileManager.default.attributesOfItem(atPath: file.path)
    return attributes?[.size] as? Int ?? 0
  }

  /// Stops capturing and returns the pcap file decoded as ASCII.
  func bytes() throws -> String {
    stop()
    return String(decoding: try Data(contentsOf: file), as: Unicode.ASCII.self)
  }

  /// Returns one line per frame that matches the display filter, with each field's outermost
  /// occurrence.
  func frames(_ filter: String, fields: [String] = ["frame.number"]) throws -> [String] {
    let options = ["ip", "udp", "tcp"].flatMap { ["-o", "\($0).check_checksum:TRUE"] }
    // Otherwise tshark may pick a dissector from the client's ephemeral port.
    let ports = ["udp.port==4789,vxlan", "tcp.port==5001,data"].flatMap { ["-d", $0] }
    let shown = ["-T", "fields", "-E", "occurrence=f"] + fields.flatMap { ["-e", $0] }
    let output = try run(
      ["tshark", "-n", "-r", file.path] + ports + options + ["-Y", filter] + shown,
      limit: .seconds(40))
    return output.split(separator: "\n").map(String.init)
  }
}
