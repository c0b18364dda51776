// SPDX-License-Identifier: Apache-2.0

internal import CSodium

/// Protected memory for a secret, zeroed on release.
///
/// `sodium_malloc` excludes it from core dumps, surrounds it with guard pages and locks it if
/// permitted. If that allocation fails, the heap is used.
///
/// Why this is sound: only the initialiser allocates `memory` and only `deinit` frees it, and
/// `withBytes` holds a reference. After initialisation the bytes are immutable, except for `wipe`,
/// which only `deinit` and a test call, so concurrent reads are safe.
@safe
final class SecretBytes: @unchecked Sendable, Equatable {
  private let memory: UnsafeMutablePointer<UInt8>
  let count: Int
  /// Whether `memory` is from `sodium_malloc`, with guard pages, and not from the heap.
  private let isGuarded: Bool

  /// Allocates zeroed bytes, which must be filled before the object is shared.
  private init(count: Int, isGuarded: Bool) {
    precondition(SecretBytes.isLibraryReady, "libsodium finds no random numbers on this machine")
    self.count = count
    if isGuarded, let address = unsafe sodium_malloc(count) {
      unsafe memory = address.bindMemory(to: UInt8.self, capacity: count)
      self.isGuarded = true
    } else {
      unsafe memory = .allocate(capacity: count)
      self.isGuarded = false
    }
    wipe()
  }

  /// Copies `bytes`. Uses the ordinary heap if `isGuarded` is false.
  convenience init(_ bytes: [UInt8], isGuarded: Bool = true) {
    self.init(count: bytes.count, isGuarded: isGuarded)
    for (index, byte) in bytes.enumerated() { unsafe memory[index] = byte }
  }

  convenience init(count: Int, random: inout some RandomNumberGenerator) {
    self.init(count: count, isGuarded: true)
    for index in 0..<count { unsafe memory[index] = random.next() }
  }

  /// Calls `fill` to write the `count` bytes.
  @unsafe
  convenience init(count: Int, fill: (UnsafeMutablePointer<UInt8>) -> Void) {
    self.init(count: count, isGuarded: true)
    unsafe fill(memory)
  }

  deinit {
    wipe()
    if isGuarded {
      unsafe sodium_free(memory)
    } else {
      unsafe memory.deallocate()
    }
  }

  /// Whether `sodium_init` succeeded. It sets up the random source and selects the fastest code.
  private static let isLibraryReady = sodium_init() >= 0

  /// Zeroes the bytes in a way that the compiler cannot optimise away.
  func wipe() {
    unsafe sodium_memzero(memory, count)
  }

  @unsafe
  func withBytes<Result>(_ body: (UnsafePointer<UInt8>) -> Result) -> Result {
    withExtendedLifetime(self) { unsafe body(memory) }
  }

  /// Compares in constant time.
  static func == (left: SecretBytes, right: SecretBytes) -> Bool {
    guard left.count == right.count else { return false }
    return unsafe left.withBytes { mine in
      unsafe right.withBytes { theirs in
        unsafe sodium_memcmp(mine, theirs, left.count) == 0
      }
    }
  }
}

extension SecretBytes: CustomStringConvertible, CustomReflectable {
  var description: String { "SecretBytes(hidden)" }

  var customMirror: Mirror { Mirror(self, children: []) }
}

/// Curve25519 and SHA-256 operations for `KeyPair` and `SessionKey`.
///
/// Why this is sound: every libsodium call gets buffers of exactly the required lengths, which are
/// checked beforehand and stay valid during the call.
extension SecretBytes {
  /// Returns the public key for this private key.
  func curvePoint() -> [UInt8] {
    var point = [UInt8](repeating: 0, count: KeyPair.keyLength)
    unsafe withBytes { scalar in unsafe _ = crypto_scalarmult_base(&point, scalar) }
    return point
  }

  /// Returns NaCl's precomputed shared key for this private key and a remote public key.
  ///
  /// Returns nil if `point` is not 32 bytes or is a low-order point.
  func shared(with point: [UInt8]) -> SecretBytes? {
    guard point.count == KeyPair.keyLength else { return nil }
    let shared = SecretBytes(count: SessionKey.length, isGuarded: true)
    let status = unsafe withBytes { scalar in
      unsafe crypto_box_beforenm(shared.memory, point, scalar)
    }
    return status == 0 ? shared : nil
  }

  /// Returns the SHA-256 digest of these bytes followed by `tail`.
  func digest(followedBy tail: SecretBytes) -> SecretBytes {
    let digest = SecretBytes(count: SessionKey.length, isGuarded: true)
    var state = crypto_hash_sha256_state()
    unsafe crypto_hash_sha256_init(&state)
    for part in [self, tail] {
      unsafe part.withBytes { bytes in
        unsafe _ = crypto_hash_sha256_update(&state, bytes, UInt64(part.count))
      }
    }
    unsafe crypto_hash_sha256_final(&state, digest.memory)
    unsafe sodium_memzero(&state, MemoryLayout<crypto_hash_sha256_state>.size)
    return digest
  }
}
