// SPDX-License-Identifier: Apache-2.0

func hexadecimal(_ text: String) -> [UInt8] {
  let digits = text.compactMap(\.hexDigitValue)
  return stride(from: 0, to: digits.count - 1, by: 2).map { index in
    UInt8(digits[index] * 16 + digits[index + 1])
  }
}
