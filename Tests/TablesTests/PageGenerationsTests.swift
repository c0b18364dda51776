// SPDX-License-Identifier: Apache-2.0

import Tables
import Testing

/// Test builds detect reads of pages outside their valid generations.
@Suite struct PageGenerationsTests {
  @Test func readersOfTheirOwnGenerationViolateNothing() throws {
    var scene = try StampedScene()
    let first = scene.publish()
    let second = scene.publish()
    for reader in [first, second] {
      #expect((1...StampedScene.keyCount).allSatisfy { reader.value(for: $0) == $0 })
    }
    #expect(scene.violationCount == 0)
  }

  #if WEFT_STAMPS
  @Test func pageTakenBackTooEarlyIsCountedAndNotFollowed() throws {
    var scene = try StampedScene()
    let reader = scene.publish()
    scene.rewrite()
    // Reclaim prematurely, while `reader` still uses its generation.
    scene.arena.reclaim(observed: scene.arena.pending)
    #expect(reader.value(for: 1) == PagedTableReader.missing)
    #expect(scene.violationCount > 0)
  }

  @Test func pageHandedOutAgainIsTooNewForWhoeverStillReadsIt() throws {
    var scene = try StampedScene()
    let reader = scene.publish()
    scene.rewrite()
    scene.arena.reclaim(observed: scene.arena.pending)
    while scene.arena.allocate() != nil {}
    #expect(reader.value(for: 1) == PagedTableReader.missing)
    #expect(scene.violationCount > 0)
  }

  @Test func snapshotReadUnderAnotherGenerationsNumberIsTorn() throws {
    var scene = try StampedScene()
    _ = scene.publish()
    #expect(scene.violationCount == 0)
    _ = unsafe PageAccessChecker(
      base: scene.arena.memory.base, root: scene.root.number, generation: scene.arena.pending)
    #expect(scene.violationCount == 1)
  }

  @Test func pageThatWasNeverHandedOutIsAViolation() throws {
    var scene = try StampedScene()
    _ = scene.publish()
    let accessChecker = unsafe PageAccessChecker(
      base: scene.arena.memory.base, root: scene.root.number,
      generation: scene.arena.pending - 1)
    #expect(accessChecker.saw(scene.root.number))
    #expect(!accessChecker.saw(UInt32(scene.arena.pageCount - 1)))
    #expect(!accessChecker.saw(0), "and so is the page that is nobody's")
    #expect(scene.violationCount == 2)
  }
  #endif
}

/// A table behind a root page of its own, as in a snapshot.
private struct StampedScene: ~Copyable {
  var arena: PageArena
  private var table: PagedTableWriter
  private(set) var root = PageIndex.none

  static let keyCount: UInt64 = 1000

  init() throws {
    var arena = try makeArena(pages: 200)
    table = try makeTable(seed: 1, in: &arena)
    for key in 1...StampedScene.keyCount { _ = table.store(key, for: key, arena: &arena) }
    self.arena = arena
  }

  var violationCount: Int { PageGenerations.violationCount(in: arena.memory) }

  /// Publishes the table. The reader is valid for the lifetime of `self`.
  mutating func publish() -> PagedTableReader {
    root = arena.allocate() ?? .none
    let header = unsafe arena.pointer(root).assumingMemoryBound(to: PagedTableHeader.self)
    unsafe header.initialize(to: table.header)
    let base = unsafe arena.memory.base
    let accessChecker = unsafe PageAccessChecker(
      base: base, root: root.number, generation: arena.pending)
    arena.advance()
    return unsafe PagedTableReader(base: base, header: header, accessChecker: accessChecker)
  }

  /// Overwrites every value, retiring the published leaves.
  mutating func rewrite() {
    for key in 1...StampedScene.keyCount { _ = table.store(key + 1, for: key, arena: &arena) }
  }
}
