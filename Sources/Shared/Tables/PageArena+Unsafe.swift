// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// The index of a 4 KiB page in an arena. Page 0 is never allocated and means "no page".
public struct PageIndex: Hashable, Sendable, BitwiseCopyable {
  public let number: UInt32

  @inlinable
  public init(_ number: UInt32) { self.number = number }

  @inlinable
  public static var none: PageIndex { PageIndex(0) }
}

/// A single-writer, copy-on-write page allocator with generation-based reclamation.
///
/// Pages allocated in the `pending` generation are unpublished and can be modified in place.
/// `writable` copies any other page and retires the original. `reclaim(observed:)` frees retired
/// pages once all readers have left the generations that could reach them.
///
/// Proof of safety: page indices come from this arena and are below `pageCount`. The pages stay
/// mapped while `memory` is retained. Only the owner of this noncopyable value writes.
@safe
public struct PageArena: ~Copyable {
  public let memory: MappedMemory
  /// Pages in the arena, page 0 included.
  public let pageCount: Int
  /// The generation being written; starts at 1.
  public private(set) var pending: UInt64 = 1

  private let pageGenerations: PageGenerations
  private var free: [PageIndex] = []
  /// The index of the first page that has never been allocated.
  private var untouched: Int = 1
  private var allocationGenerations: [UInt64]
  /// Pages that readers may still use, each with the first generation that does not.
  private var retired: [(generation: UInt64, page: PageIndex)] = []

  public init(memory: MappedMemory) {
    self.memory = memory
    pageGenerations = PageGenerations(memory: memory)
    pageCount = min(memory.length / MappedMemory.pageLength, Int(UInt32.max))
    allocationGenerations = Array(repeating: 0, count: pageCount)
  }

  public var freeCount: Int { free.count + pageCount - untouched }

  /// The number of retired pages that are not yet reclaimed.
  public var retiredCount: Int { retired.count }

  /// Returns a page's address, valid while `memory` is retained.
  @unsafe
  public func pointer(_ page: PageIndex) -> UnsafeMutableRawPointer {
    precondition(Int(page.number) < pageCount, "a page of this arena")
    return unsafe memory.base + Int(page.number) * MappedMemory.pageLength
  }

  /// Returns a zeroed page, or nil if none is free.
  public mutating func allocate() -> PageIndex? {
    guard let page = take() else { return nil }
    unsafe memset(pointer(page), 0, MappedMemory.pageLength)
    return page
  }

  /// Returns `page` if it is unpublished. Otherwise returns a copy and retires the original.
  ///
  /// Returns nil, changing nothing, if no page is free.
  public mutating func writable(_ page: PageIndex) -> PageIndex? {
    if allocationGenerations[Int(page.number)] == pending { return page }
    guard let copy = take() else { return nil }
    unsafe memcpy(pointer(copy), pointer(page), MappedMemory.pageLength)
    retire(page)
    return copy
  }

  /// Releases a page that the pending generation no longer references.
  public mutating func retire(_ page: PageIndex) {
    if allocationGenerations[Int(page.number)] == pending {
      pageGenerations.markFree(page)
      free.append(page)
    } else {
      retired.append((pending, page))
    }
  }

  /// Starts a new generation after the pending one has been published.
  public mutating func advance() { pending += 1 }

  /// Frees pages retired up to generation `observed`, which all readers must have reached.
  public mutating func reclaim(observed: UInt64) {
    // Retirements are in order of generation, so the reclaimable ones are a prefix.
    let count = retired.prefix { $0.generation <= observed }.count
    guard count > 0 else { return }
    for index in 0..<count {
      pageGenerations.markFree(retired[index].page)
      free.append(retired[index].page)
    }
    retired.removeFirst(count)
  }

  private mutating func take() -> PageIndex? {
    let page: PageIndex
    if let last = free.popLast() {
      page = last
    } else {
      guard untouched < pageCount else { return nil }
      page = PageIndex(UInt32(untouched))
      untouched += 1
    }
    allocationGenerations[Int(page.number)] = pending
    pageGenerations.markBorn(page, in: pending)
    return page
  }
}
