// SPDX-License-Identifier: Apache-2.0

public import CIntrinsics
internal import Glibc
public import Tables

/// An array of atomic words shared by workers, the control plane and BPF programs.
///
/// Proof of safety: every index is checked against `count` and every access is atomic. A value is
/// used only while its `AtomicWordsMapping` lives: either by that object's owner, or through a
/// snapshot, whose memory retains it until no worker reads the snapshot. An all-zero value is an
/// empty array.
public struct SharedAtomicWords: BitwiseCopyable, Sendable {
  /// The virtual address of the first word.
  @usableFromInline let address: UInt
  public let count: Int

  @inlinable
  @inline(__always)
  func pointer(_ index: Int) -> UnsafeMutablePointer<UInt64>? {
    precondition(UInt(bitPattern: index) < UInt(bitPattern: count), "one of the words")
    return unsafe UnsafeMutablePointer(bitPattern: address &+ UInt(bitPattern: index) &* 8)
  }

  /// An acquire load or a release store.
  @inlinable
  public subscript(index: Int) -> UInt64 {
    @inline(__always) get { unsafe cintrinsics_load_acquire_64(pointer(index)) }
    nonmutating set { unsafe cintrinsics_store_release_64(pointer(index), newValue) }
  }

  /// Returns `count` bytes from a word on, for memory that others leave alone for a while.
  @unsafe
  public func bytes(at index: Int, count: Int) -> UnsafeMutablePointer<UInt8> {
    precondition(index >= 0 && count <= (self.count &- index) &* 8, "bytes of the words")
    return unsafe UnsafeMutableRawPointer(pointer(index).unsafelyUnwrapped)
      .assumingMemoryBound(to: UInt8.self)
  }

  /// Compare-and-swap with the subscript's memory ordering. Returns whether it succeeded.
  public func replace(_ old: UInt64, with new: UInt64, at index: Int) -> Bool {
    unsafe cintrinsics_compare_exchange_64(pointer(index), old, new) == old
  }

  /// A relaxed, wrapping fetch-and-add. Returns the old value.
  @discardableResult
  public func add(_ amount: UInt64, at index: Int) -> UInt64 {
    unsafe cintrinsics_fetch_add_relaxed_64(pointer(index), amount)
  }

  @inlinable
  @inline(__always)
  public func prefetch(_ index: Int) { unsafe cintrinsics_prefetch(pointer(index)) }
}

/// Owns the mapping behind `SharedAtomicWords`.
public final class AtomicWordsMapping: Sendable {
  public enum Backing: Sendable, Equatable {
    /// Private, zero-initialised memory.
    case process
    /// The BPF map with this descriptor.
    case kernel(CInt)
    /// A file, created if necessary.
    case file(String)
  }

  /// Valid for the lifetime of this object.
  public let words: SharedAtomicWords

  /// Maps `count` words followed by `privateCount` process-private words. If there are any, `count`
  /// must fill whole pages.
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
    words = SharedAtomicWords(address: UInt(bitPattern: start), count: count + privateCount)
  }

  /// Preallocates the file so that writes to the mapping cannot fault on a full disk.
  private static func openFile(_ path: String, length: Int) throws(MemoryError) -> CInt {
    let descriptor = unsafe open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
    let number = descriptor < 0 ? errno : posix_fallocate(descriptor, 0, length)
    if number == 0 { return descriptor }
    if descriptor >= 0 { close(descriptor) }
    throw MemoryError(call: "making \(path)", number: number)
  }

  deinit { unsafe munmap(UnsafeMutableRawPointer(bitPattern: words.address), words.count * 8) }
}
