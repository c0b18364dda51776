// SPDX-License-Identifier: Apache-2.0

public import CIntrinsics
internal import Glibc
public import Tables

/// Words that workers, the control plane and the kernel read and write at the same time.
///
/// Proof of safety: each index is checked against `count`, and each access is atomic. A value is
/// used only while its `WordMemory` lives: by that one's owner, or as a part of a snapshot, whose
/// memory keeps it until no worker reads that snapshot. All bits zero are no words.
public struct SharedWords: BitwiseCopyable, Sendable {
  @usableFromInline let address: UInt
  /// How many there are.
  public let count: Int

  @inlinable
  @inline(__always)
  func pointer(_ index: Int) -> UnsafeMutablePointer<UInt64>? {
    precondition(UInt(bitPattern: index) < UInt(bitPattern: count), "one of the words")
    return unsafe UnsafeMutablePointer(bitPattern: address &+ UInt(bitPattern: index) &* 8)
  }

  /// A word; who reads what another wrote sees all that the other wrote before.
  @inlinable
  public subscript(index: Int) -> UInt64 {
    @inline(__always) get { unsafe cintrinsics_load_acquire_64(pointer(index)) }
    nonmutating set { unsafe cintrinsics_store_release_64(pointer(index), newValue) }
  }

  /// Sets a word if it is `old`; returns whether it was.
  ///
  /// It orders memory as the subscript does.
  public func replace(_ old: UInt64, with new: UInt64, at index: Int) -> Bool {
    unsafe cintrinsics_compare_exchange_64(pointer(index), old, new) == old
  }

  /// Adds to a word, modulo 2⁶⁴; returns what it was.
  @discardableResult
  public func add(_ amount: UInt64, at index: Int) -> UInt64 {
    unsafe cintrinsics_fetch_add_relaxed_64(pointer(index), amount)
  }

  /// Asks for a word that is read soon.
  @inlinable
  @inline(__always)
  public func prefetch(_ index: Int) { unsafe cintrinsics_prefetch(pointer(index)) }
}

/// Keeps `SharedWords` mapped.
public final class WordMemory: Sendable {
  /// Where words are kept.
  public enum Backing: Sendable, Equatable {
    /// In this process alone; they begin as zero.
    case process
    /// In a map of BPF, by its descriptor.
    case kernel(CInt)
    /// In a file, which is made if it is not there.
    case file(String)
  }

  /// Valid as long as this lives.
  public let words: SharedWords

  /// Maps `count` words, which fill whole pages if `privateCount` more of this process follow.
  public init(count: Int, in place: Backing = .process, privateCount: Int = 0) throws(MemoryError) {
    let descriptor: CInt =
      switch place {
      case .process: -1
      case .kernel(let map): map
      case .file(let path): try Self.openFile(path, length: count * 8)
      }
    defer { if case .file = place { close(descriptor) } }
    let (length, access): (Int, CInt) = ((count + privateCount) * 8, PROT_READ | PROT_WRITE)
    let start = unsafe mmap(nil, length, access, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
    guard unsafe start != MAP_FAILED else { throw MemoryError(call: "mmap", number: errno) }
    if place != .process,
      unsafe mmap(start, count * 8, access, MAP_SHARED | MAP_FIXED, descriptor, 0) == MAP_FAILED
    {
      let number: CInt = errno
      unsafe munmap(start, length)
      throw MemoryError(call: "mmap", number: number)
    }
    words = SharedWords(address: UInt(bitPattern: start), count: count + privateCount)
  }

  /// With all its room taken, so that no write to the mapping meets a full disk.
  private static func openFile(_ path: String, length: Int) throws(MemoryError) -> CInt {
    let descriptor = unsafe open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
    let number = descriptor < 0 ? errno : posix_fallocate(descriptor, 0, length)
    if number == 0 { return descriptor }
    if descriptor >= 0 { close(descriptor) }
    throw MemoryError(call: "making \(path)", number: number)
  }

  deinit { unsafe munmap(UnsafeMutableRawPointer(bitPattern: words.address), words.count * 8) }
}
