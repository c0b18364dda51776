// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Foundation
import TestSupport

@testable import Dataplane
@testable import SimulatedPorts

/// A temporary directory that is deleted on deinitialisation.
final class PcapFolder {
  private let directory: URL

  init() throws {
    directory = FileManager.default.temporaryDirectory.appending(path: "weft-pcap-\(UUID())")
    try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
  }

  deinit { try? FileManager.default.removeItem(at: directory) }

  func path(_ name: String) -> String { directory.appending(path: name).path }

  /// Writes a file and returns its path.
  func file(_ bytes: [UInt8], _ name: String = "in.pcap") throws -> String {
    try Data(bytes).write(to: URL(filePath: path(name)))
    return path(name)
  }

  func bytes(of name: String) throws -> [UInt8] {
    Array(try Data(contentsOf: URL(filePath: path(name))))
  }
}

/// Builds a big-endian pcap file with microsecond timestamps.
func captureFile(
  magic: [UInt8] = [0xA1, 0xB2, 0xC3, 0xD4], version: [UInt8] = [0, 2, 0, 4],
  linkType: [UInt8] = [0, 0, 0, 1], _ frames: [[UInt8]]
) -> [UInt8] {
  let header = magic + version + [UInt8](repeating: 0, count: 8) + [0, 4, 0, 0] + linkType
  var file = header
  for (index, frame) in frames.enumerated() {
    let length = octets(UInt32(frame.count))
    file += octets(UInt32(1000 + index)) + octets(UInt32(250_000)) + length + length + frame
  }
  return file
}

/// Returns a pcap file with one record header that declares `length` bytes, and no data.
func recordClaiming(_ length: UInt32) -> [UInt8] {
  captureFile([]) + octets(0, 8) + octets(length) + octets(length)
}

func records(of path: String) throws(PcapError) -> [PcapRecord] {
  var reader = try PcapReader(path: path)
  var records: [PcapRecord] = []
  while let record = try reader.next() { records.append(record) }
  return records
}

func write(
  _ records: [PcapRecord], to path: String, _ format: PcapFormat = PcapFormat()
) throws(PcapError) {
  var writer = try PcapWriter(path: path, format: format)
  for record in records { try writer.append(record) }
  try writer.flush()
}
