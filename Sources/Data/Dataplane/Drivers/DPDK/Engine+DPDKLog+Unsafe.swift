// SPDX-License-Identifier: Apache-2.0

internal import CDPDK

// Proof of safety: the library is never unloaded, writes at most the given number of bytes, and
// keeps no pointer.
extension Engine {
  /// Returns the errors that DPDK has logged since the last call, in printable ASCII. The library
  /// limits their rate. Call each second, from one thread at a time.
  public func takeDriverMessages() -> [String] {
    guard let library: weft_dpdk = unsafe cdpdk_loaded()?.pointee else { return [] }
    let size: UInt32 = 16_384
    var text: [CChar] = Array(repeating: 0, count: Int(size))
    let length = Int(unsafe library.read_log(&text, size))
    let bytes: [UInt8] = text.prefix(length).map { UInt8(bitPattern: $0) }
    return bytes.split(separator: UInt8(ascii: "\n")).map { line in
      String(decoding: line.map { 0x20...0x7E ~= $0 ? $0 : UInt8(ascii: "?") }, as: UTF8.self)
    }
  }
}
