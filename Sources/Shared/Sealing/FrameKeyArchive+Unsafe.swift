// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Tables

/// Released sleeve keys in a memfd, which one daemon passes to the next. The secrets go from
/// protected memory to protected memory, and never through the heap.
///
/// The file is a sequence of little-endian 64-bit words: the number of keys, the length of
/// `attachment`, and for each key its suite, direction, identifier and first sequence numbers. The
/// attachment follows, and then each key's salt and secret.
///
/// Why this is sound: each call gets a buffer that lives for the call, and that buffer's length.
public struct FrameKeyArchive: Sendable {
  private static let saltLength: Int = 4
  private static let attachmentLengthMax: Int = 4 << 20
  private static var wordsPerKey: Int { 3 + PacketSequence.count }

  public let keys: [FrameKey]
  /// What the keys are for. Not secret.
  public let attachment: [UInt8]

  /// Every key must come from `FrameKeys.release`.
  public init(keys: [FrameKey], attachment: [UInt8]) {
    (self.keys, self.attachment) = (keys, attachment)
  }

  /// Passes the descriptor of a new file to `send`. Returns false if the file cannot be written, or
  /// if a key has not been released.
  public func write(to send: (Int32) -> Void) -> Bool {
    var words: [UInt64] = [UInt64(keys.count), UInt64(attachment.count)]
    for key in keys {
      guard let numbers: [UInt64] = key.firstNumbers else { return false }
      words += [UInt64(key.suite.rawValue), key.isEncrypting ? 1 : 0, UInt64(key.identifier)]
      words += numbers
    }
    let head: [UInt8] =
      words.flatMap { word in (0..<8).map { UInt8(truncatingIfNeeded: word >> (8 * $0)) } }
      + attachment
    let length: Int = head.count + keys.count * (Self.saltLength + SessionKey.length)
    guard let file = try? MappedMemory(length: length, name: "handed-keys"),
      unsafe pwrite(file.fileDescriptor, head, head.count, 0) == head.count
    else { return false }
    var offset: Int = head.count
    for secret in keys.flatMap({ [$0.salt, $0.secret] }) {
      let count: Int = unsafe secret.withBytes {
        unsafe pwrite(file.fileDescriptor, $0, secret.count, offset)
      }
      guard count == secret.count else { return false }
      offset += count
    }
    withExtendedLifetime(file) { send(file.fileDescriptor) }
    return true
  }

  /// Reads a file and empties it, so that its keys cannot be installed twice. Returns nil if the
  /// file is malformed.
  public init?(taking descriptor: Int32) {
    defer { ftruncate(descriptor, 0) }
    var reader = Reader(descriptor: descriptor)
    guard let header: [UInt64] = reader.words(2), header[0] <= FrameKeys.capacity,
      header[1] <= Self.attachmentLengthMax,
      let words: [UInt64] = reader.words(Int(header[0]) * Self.wordsPerKey),
      let attachment: [UInt8] = reader.bytes(Int(header[1]))
    else { return nil }
    var keys: [FrameKey] = []
    for start in stride(from: 0, to: words.count, by: Self.wordsPerKey) {
      guard let suite = UInt8(exactly: words[start]).flatMap(CipherSuite.init(rawValue:)),
        suite != .secretbox, words[start + 2] <= EncryptedPacketLayout.identifierMask,
        let salt: SecretBytes = reader.secret(Self.saltLength),
        let secret: SecretBytes = reader.secret(SessionKey.length)
      else { return nil }
      keys.append(
        FrameKey(
          continuing: suite, isEncrypting: words[start + 1] == 1,
          identifier: UInt32(words[start + 2]), secret: secret, salt: salt,
          firstNumbers: Array(words[start + 3..<start + Self.wordsPerKey])))
    }
    self.init(keys: keys, attachment: attachment)
  }

  /// Each method returns nil if the file ends too early.
  private struct Reader {
    let descriptor: Int32
    var offset: Int = 0

    mutating func bytes(_ count: Int) -> [UInt8]? {
      var bytes = [UInt8](repeating: 0, count: count)
      defer { offset += count }
      return unsafe pread(descriptor, &bytes, count, offset) == count ? bytes : nil
    }

    mutating func words(_ count: Int) -> [UInt64]? {
      guard let bytes: [UInt8] = bytes(8 * count) else { return nil }
      return (0..<count).map {
        bytes[8 * $0..<8 * $0 + 8].reversed().reduce(0) { $0 << 8 | UInt64($1) }
      }
    }

    mutating func secret(_ count: Int) -> SecretBytes? {
      var readCount: Int = 0
      let secret = unsafe SecretBytes(count: count) {
        readCount = unsafe pread(descriptor, $0, count, offset)
      }
      offset += count
      return readCount == count ? secret : nil
    }
  }
}
