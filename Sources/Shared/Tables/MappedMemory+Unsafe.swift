// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc

/// A zeroed, shared memfd mapping whose pages are committed on first use.
///
/// The descriptor allows passing the memory to another process. **A pointer derived from `base` is
/// valid as long as this object is retained**, which the safety proofs of its users rely on.
@safe
public final class MappedMemory: @unchecked Sendable {
  /// First byte; aligned to a page.
  public let base: UnsafeMutableRawPointer
  /// Length in bytes, a multiple of `pageLength`.
  public let length: Int
  /// The memfd, open for the lifetime of this object.
  public let fileDescriptor: CInt

  /// Maps `length` bytes, rounded up to whole pages.
  public init(length: Int, name: String) throws(MemoryError) {
    guard length > 0, length <= Int.max - MappedMemory.pageLength else {
      throw MemoryError(call: "mapping \(length) bytes", number: EINVAL)
    }
    let rounded = (length + MappedMemory.pageLength - 1) & ~(MappedMemory.pageLength - 1)
    let descriptor = unsafe clinux_memory_file(name)
    guard descriptor >= 0 else { throw MemoryError(call: "memfd_create", number: -descriptor) }
    let result = clinux_set_memory_length(descriptor, rounded)
    guard result == 0 else {
      close(descriptor)
      throw MemoryError(call: "ftruncate", number: -result)
    }
    guard let address = unsafe MappedMemory.map(descriptor, length: rounded) else {
      let number = errno
      close(descriptor)
      throw MemoryError(call: "mmap", number: number)
    }
    unsafe base = address
    self.length = rounded
    fileDescriptor = descriptor
  }

  /// This module's page size, which is the smallest on any supported machine.
  public static let pageLength = 4096

  /// The kernel's page size: 4, 16 or 64 KiB on arm64.
  public static var kernelPageLength: Int { Int(getpagesize()) }

  /// Maps the file, preceded in test builds by space for page stamps. Returns nil and sets `errno`
  /// on failure.
  @unsafe
  private static func map(_ descriptor: CInt, length: Int) -> UnsafeMutableRawPointer? {
    let lead = PageGenerations.leadLength(for: length)
    let access = PROT_READ | PROT_WRITE
    var wanted: UnsafeMutableRawPointer?
    var flags = MAP_SHARED | MAP_NORESERVE
    if lead > 0 {
      let room = unsafe mmap(
        nil, lead + length, access, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0)
      guard let room = unsafe room, unsafe room != MAP_FAILED else { return nil }
      unsafe wanted = room + lead
      flags |= MAP_FIXED
    }
    let address = unsafe mmap(wanted, length, access, flags, descriptor, 0)
    return unsafe address == MAP_FAILED ? nil : address
  }

  /// Returns a copy of a range, which must be in bounds.
  public func copy(from offset: Int, count: Int) -> [UInt8] {
    precondition(offset >= 0 && count >= 0 && count <= length - offset, "bytes of the memory")
    return unsafe Array(UnsafeRawBufferPointer(start: base + offset, count: count))
  }

  deinit {
    let lead = PageGenerations.leadLength(for: length)
    unsafe munmap(base - lead, lead + length)
    close(fileDescriptor)
  }
}

/// A failure to allocate or map memory.
public struct MemoryError: Error, Equatable, CustomStringConvertible {
  /// The system call that failed.
  public let call: String
  /// The `errno`.
  public let number: CInt

  public init(call: String, number: CInt) {
    self.call = call
    self.number = number
  }

  public var description: String {
    unsafe "\(call) for shared memory failed: \(String(cString: strerror(number)))" + advice
  }

  private var advice: String {
    switch number {
    case EMFILE, ENFILE: "; raise the limit of open files (LimitNOFILE= in its unit, ulimit -n)"
    case EFBIG: "; raise the file size limit (LimitFSIZE= in its unit, ulimit -f)"
    case ENOMEM: "; use fewer workers, or lower workers.frames"
    default: ""
    }
  }
}
