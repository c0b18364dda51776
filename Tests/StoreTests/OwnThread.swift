// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import Testing

let isRoot = geteuid() == 0

/// The skip message for tests that need root.
let rootComment: Comment = "not run: needs root, to mount a small disk or to be another user"

struct TestFailure: Error, CustomStringConvertible {
  let description: String
}

/// Runs `body` on a disposable thread, so that per-thread state does not leak.
func onOwnThread<Value: Sendable>(
  _ body: @escaping @Sendable () throws -> Value
) async throws -> Value {
  try await withCheckedThrowingContinuation { continuation in
    Thread.detachNewThread { continuation.resume(with: Result { try body() }) }
  }
}

/// Runs `body` in a private mount namespace with a tmpfs of `size` bytes on `directory`.
func withDisk<Value: Sendable>(
  on directory: String, size: Int, _ body: @escaping @Sendable () throws -> Value
) async throws -> Value {
  try await onOwnThread {
    typealias Unshare = @convention(c) (CInt) -> CInt
    let unshare = unsafe unsafeBitCast(try function("unshare"), to: Unshare.self)
    // CLONE_NEWNS; then MS_REC and MS_PRIVATE.
    guard unshare(0x20000) == 0 else { throw TestFailure(description: "unshare: \(errno)") }
    try mount("none", "/", flags: 0x4000 | 0x40000)
    try mount("tmpfs", directory, flags: 0, options: "size=\(size)")
    return try body()
  }
}

func makeReadOnly(_ directory: String) throws {
  // MS_REMOUNT and MS_RDONLY.
  try mount("tmpfs", directory, flags: 32 | 1)
}

/// Runs `body` with the filesystem UID of `nobody`.
func asNobody<Value: Sendable>(
  _ body: @escaping @Sendable () throws -> Value
) async throws -> Value {
  try await onOwnThread {
    typealias SetUser = @convention(c) (UInt32) -> CInt
    let become = unsafe unsafeBitCast(try function("setfsuid"), to: SetUser.self)
    _ = become(65534)
    return try body()
  }
}

private func mount(_ kind: String, _ directory: String, flags: UInt, options: String = "") throws {
  typealias Mount =
    @convention(c) (
      UnsafePointer<CChar>, UnsafePointer<CChar>, UnsafePointer<CChar>, UInt, UnsafePointer<CChar>
    ) -> CInt
  let mount = unsafe unsafeBitCast(try function("mount"), to: Mount.self)
  guard unsafe mount(kind, directory, kind, flags, options) == 0 else {
    throw TestFailure(description: "mount on \(directory): \(errno)")
  }
}

/// Looks up a libc function that Swift does not import.
private func function(_ name: String) throws -> UnsafeMutableRawPointer {
  guard let address = unsafe dlsym(nil, name) else {
    throw TestFailure(description: "there is no \(name)")
  }
  return unsafe address
}
