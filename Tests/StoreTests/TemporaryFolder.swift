// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Foundation
import Inet

@testable import Store

/// A temporary directory that is removed on deinit.
final class TemporaryFolder: Sendable {
  let path: String

  init() throws {
    let name = "weft-store-\(UUID().uuidString)"
    path = FileManager.default.temporaryDirectory.appending(path: name).path()
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: false)
  }

  deinit { try? FileManager.default.removeItem(atPath: path) }

  func callAsFunction(_ name: String = "store.db") -> String { "\(path)/\(name)" }
}

func bytes(of path: String) throws -> Data { try Data(contentsOf: URL(filePath: path)) }

func write(_ bytes: Data, to path: String) throws { try bytes.write(to: URL(filePath: path)) }

func mode(of path: String) throws -> Int? {
  try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? Int
}
/// Address number `index` of 10.32.0.0/12.
func numbered(_ index: Int) -> IPv4Address { IPv4Address(bits: 0x0A20_0000 + UInt32(index)) }

extension StoreChange {
  /// Allocates address `index` to a container ID derived from it.
  static func held(_ index: Int) -> StoreChange {
    .held(StoredAllocation(index).address, holder: StoredAllocation(index).holder)
  }
}

extension StoredAllocation {
  init(_ index: Int) {
    let holder = String(repeating: "0", count: 56) + String(10_000_000 + index)
    self.init(read("\(numbered(index))/12"), holder: holder)
  }

  /// The first `count` addresses, and as many that begin `distance` after them.
  static func pairs(_ count: Int, apart distance: Int) -> [StoredAllocation] {
    (0..<count).map { StoredAllocation($0) } + (0..<count).map { StoredAllocation(distance + $0) }
  }
}

extension IPv4Prefix {
  static let range: IPv4Prefix = read("10.32.0.0/12")
}

/// Returns the error from opening and reading a store, if any.
func refusal(_ path: String, schema: Schema = .current) -> StoreError? {
  do throws(StoreError) {
    _ = try StoreDatabase(path: path, schema: schema).contents()
    return nil
  } catch { return error }
}
