// SPDX-License-Identifier: Apache-2.0

package import Inet

/// Renders reports as newline-terminated text. Each feature adds its reports in an extension.
package enum TextReport {
  /// Joins lines, terminating each with a newline.
  package static func lines(_ lines: [String]) -> String {
    lines.isEmpty ? "" : lines.joined(separator: "\n") + "\n"
  }

  /// Separates the texts that are not empty with blank lines.
  package static func paragraphs(_ texts: String...) -> String {
    texts.filter { !$0.isEmpty }.joined(separator: "\n")
  }

  /// Aligns values behind their labels. An empty label continues the previous one.
  package static func labelled(_ rows: [(String, String)]) -> [String] {
    var table = TextTable([.right, .left], separator: " ")
    for (label, value) in rows { table.append([label.isEmpty ? "" : "\(label):", value]) }
    return table.lines()
  }

  package static func list(_ addresses: [some CustomStringConvertible]) -> String {
    addresses.isEmpty ? "none" : addresses.map(\.description).joined(separator: " ")
  }

  /// Addresses without their prefix length, on one line; nothing if there are none.
  package static func line(of addresses: [IPv4Prefix], ipv6: ContainerIPv6Prefix? = nil) -> String {
    let words: [String] =
      addresses.map(\.address.description)
      + addresses.compactMap { ipv6?.address(of: $0.address).description }
    return words.isEmpty ? "" : words.joined(separator: " ") + "\n"
  }

  /// Formats a size like `1.2 GiB`, rounded down.
  package static func bytes(_ count: UInt64) -> String {
    guard count >= 1024 else { return "\(count) B" }
    let power = (63 - count.leadingZeroBitCount) / 10
    let unit = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"][power - 1]
    let shift = UInt64(power * 10)
    let rest = count & (1 << shift - 1)
    // Ten bits of the remainder suffice for one decimal and cannot overflow.
    let tenths = ((rest >> (shift - 10)) * 10) >> 10
    return "\(count >> shift).\(tenths) \(unit)"
  }

  /// Formats a duration like `1d 2h 3m 4s`, omitting leading zero units.
  package static func duration(_ seconds: UInt64) -> String {
    let parts = [
      (seconds / 86_400, "d"), (seconds / 3600 % 24, "h"), (seconds / 60 % 60, "m"),
      (seconds % 60, "s"),
    ]
    let shown = parts.drop { $0.0 == 0 }
    return shown.isEmpty ? "0s" : shown.map { "\($0.0)\($0.1)" }.joined(separator: " ")
  }
}

/// Renders reports byte for byte like Weave Net, because users' scripts parse them. Control
/// characters in peer-supplied strings are escaped.
package enum WeaveCompatibleRenderer {
  package static func arrow(_ isOutbound: Bool) -> String { isOutbound ? "->" : "<-" }

  /// Right-pads with spaces.
  package static func padded(_ text: String, to width: Int) -> String {
    text + String(repeating: " ", count: max(0, width - text.unicodeScalars.count))
  }

  /// Escapes control characters and terminates each line with a newline.
  package static func lines(_ lines: [String]) -> String {
    lines.map { TextTable.printable($0) + "\n" }.joined()
  }
}
