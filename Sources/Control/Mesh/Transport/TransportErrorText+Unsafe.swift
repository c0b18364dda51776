// SPDX-License-Identifier: Apache-2.0

internal import CLinux

/// Returns libc's message for an errno.
///
/// Proof of safety: the C function is given the buffer's length and NUL-terminates its output.
func systemErrorText(_ number: Int32) -> String {
  var text = [CChar](repeating: 0, count: 128)
  unsafe text.withUnsafeMutableBufferPointer { buffer in
    if let base = buffer.baseAddress { unsafe clinux_error_text(number, base, buffer.count) }
  }
  return String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
}
