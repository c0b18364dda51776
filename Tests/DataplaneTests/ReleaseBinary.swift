// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport

/// Inspects the release build of weftd with nm and objdump.
final class ReleaseBinary {
  struct Missing: Error, CustomStringConvertible {
    let description: String
  }

  private let path: String
  private let symbols: [String: Range<UInt64>]
  /// Disassembled functions by address.
  private var listings: [UInt64: String] = [:]

  init() throws {
    let named = ProcessInfo.processInfo.environment["WEFT_RELEASE_BINARY"]
    path = named ?? "\(buildDirectory)/weftd"
    guard FileManager.default.isReadableFile(atPath: path) else {
      throw Missing(
        description: "there is no release binary at \(path); build it with .ci/swift build, or"
          + " name one in WEFT_RELEASE_BINARY")
    }
    symbols = try ReleaseBinary.symbols(of: path)
  }

  /// The one function whose mangled name contains `part`.
  func function(containing part: String) throws -> String {
    let names = symbols.keys.filter { $0.contains(part) }
    guard names.count == 1, let name = names.first else {
      throw Missing(description: "\(path) has \(names.count) functions named \(part), not one")
    }
    return name
  }

  func disassembly(of function: String) throws -> String {
    guard let range = symbols[function] else {
      throw Missing(description: "\(path) has no symbol \(function); is it stripped?")
    }
    if listings[range.lowerBound] == nil { try disassembleFunctions(near: range) }
    guard let listing = listings[range.lowerBound] else {
      throw Missing(description: "objdump printed no function at the address of \(function)")
    }
    // Code without a symbol may follow the function.
    return listing.components(separatedBy: " \(String(range.upperBound, radix: 16)):\t")[0]
  }

  /// Covers 64 KiB, because every run of objdump first sorts all symbols.
  private func disassembleFunctions(near range: Range<UInt64>) throws {
    let near = symbols.values.filter { $0.lowerBound >> 16 == range.lowerBound >> 16 }
    let start = near.map(\.lowerBound).reduce(range.lowerBound, min)
    let end = near.map(\.upperBound).reduce(range.upperBound, max)
    let text = try ReleaseBinary.run(
      "objdump",
      ["-d", "--no-show-raw-insn", "--start-address=\(start)", "--stop-address=\(end)", path])
    for listing in text.components(separatedBy: "\n\n") {
      if let address = UInt64(listing.prefix(16), radix: 16) { listings[address] = listing }
    }
  }

  /// Returns the address range of each function symbol that has a size.
  private static func symbols(of path: String) throws -> [String: Range<UInt64>] {
    var symbols: [String: Range<UInt64>] = [:]
    for line in try run("nm", ["--print-size", "--defined-only", path]).split(separator: "\n") {
      let fields = line.split(separator: " ")
      guard fields.count == 4, fields[2] == "t" || fields[2] == "T",
        let start = UInt64(fields[0], radix: 16), let length = UInt64(fields[1], radix: 16)
      else { continue }
      symbols[String(fields[3])] = start..<(start + length)
    }
    return symbols
  }

  private static func run(_ tool: String, _ arguments: [String]) throws -> String {
    let process = Process()
    let output = Pipe()
    process.executableURL = URL(filePath: "/usr/bin/env")
    process.arguments = [tool] + arguments
    process.standardOutput = output
    process.standardError = FileHandle.nullDevice
    try process.run()
    let data = try output.fileHandleForReading.readToEnd() ?? Data()
    process.waitUntilExit()
    guard process.terminationStatus == 0 else {
      throw Missing(
        description: "\(tool) ended with \(process.terminationStatus); install binutils")
    }
    return String(decoding: data, as: UTF8.self)
  }
}
