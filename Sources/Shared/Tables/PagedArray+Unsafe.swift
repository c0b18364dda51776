// SPDX-License-Identifier: Apache-2.0

/// The length and page list of a paged array, stored in a published page.
public struct PagedArrayHeader: BitwiseCopyable, Sendable {
  public var count: UInt32
  /// Page indices in element order. Unused entries are 0.
  public var pages: [128 of UInt32]

  @inlinable
  public init() {
    count = 0
    pages = .init(repeating: 0)
  }
}

/// Reads a published array of records.
///
/// Proof of safety: as for `PagedTableReader`; indices are checked against the count.
@safe
public struct PagedArrayReader<Element: BitwiseCopyable>: BitwiseCopyable {
  /// The address of the arena's page 0.
  @usableFromInline let base: UnsafeRawPointer
  @usableFromInline let header: UnsafePointer<PagedArrayHeader>
  @usableFromInline let accessChecker: PageAccessChecker

  @unsafe
  @inlinable
  public init(
    base: UnsafeRawPointer, header: UnsafePointer<PagedArrayHeader>,
    accessChecker: PageAccessChecker = PageAccessChecker()
  ) {
    unsafe self.base = base
    unsafe self.header = header
    self.accessChecker = accessChecker
  }

  @inlinable
  public var count: Int {
    let count = Int(unsafe header.pointee.count)
    return accessChecker.sawRoot() ? count : 0
  }

  @inlinable
  public subscript(index: Int) -> Element {
    let count = Int(unsafe header.pointee.count)
    let perPage = 4096 / MemoryLayout<Element>.stride
    let pages = unsafe UnsafeRawPointer(header) + 4
    precondition(index >= 0 && (index < count || !accessChecker.sawRoot()), "an index of the array")
    let named = unsafe pages.load(fromByteOffset: index / perPage &* 4, as: UInt32.self)
    // Page 0 is always safe to read, even if the root was freed.
    let page = accessChecker.sawRoot() ? named : 0
    let offset = Int(page) &* 4096 &+ index % perPage &* MemoryLayout<Element>.stride
    let element = unsafe (base + offset).assumingMemoryBound(to: Element.self).pointee
    _ = accessChecker.saw(page)
    return element
  }
}

/// Modifies a paged array by copy-on-write, so that readers keep seeing the old version.
///
/// Proof of safety: as for `PagedTableWriter`.
@safe
public struct PagedArrayWriter<Element: BitwiseCopyable>: Sendable {
  /// The header to publish for the current contents.
  public private(set) var header = PagedArrayHeader()

  public init() {}

  private static var perPage: Int { MappedMemory.pageLength / MemoryLayout<Element>.stride }

  public static var capacity: Int { perPage * 128 }

  public var count: Int { Int(header.count) }

  /// Replaces the element at `index`, or appends if `index == count`.
  ///
  /// Returns false, changing nothing, if the array or the arena is full.
  public mutating func store(_ element: Element, at index: Int, arena: inout PageArena) -> Bool {
    precondition(index >= 0 && index <= count, "an index of the array, or the one behind it")
    guard index < PagedArrayWriter.capacity else { return false }
    let piece = index / PagedArrayWriter.perPage
    let old = PageIndex(header.pages[piece])
    guard let page = old == .none ? arena.allocate() : arena.writable(old) else { return false }
    header.pages[piece] = page.number
    let elements = unsafe arena.pointer(page).assumingMemoryBound(to: Element.self)
    unsafe elements[index % PagedArrayWriter.perPage] = element
    header.count = max(header.count, UInt32(index + 1))
    return true
  }

  public func element(at index: Int, in arena: borrowing PageArena) -> Element {
    precondition(index >= 0 && index < count, "an index of the array")
    let page = PageIndex(header.pages[index / PagedArrayWriter.perPage])
    let elements = unsafe arena.pointer(page).assumingMemoryBound(to: Element.self)
    return unsafe elements[index % PagedArrayWriter.perPage]
  }

  /// Removes the last element and retires its page if that becomes empty.
  public mutating func removeLast(arena: inout PageArena) {
    precondition(count > 0, "an element to remove")
    header.count -= 1
    if count % PagedArrayWriter.perPage == 0 {
      let piece = count / PagedArrayWriter.perPage
      arena.retire(PageIndex(header.pages[piece]))
      header.pages[piece] = 0
    }
  }
}
