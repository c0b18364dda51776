// SPDX-License-Identifier: Apache-2.0

/// An image's name in Docker's short form, so that `nginx` equals `docker.io/library/nginx:latest`.
struct ImageReference: Hashable {
  let repository: Substring
  /// The digest, or else the tag, with its separator.
  private let version: Substring

  init(_ text: String) {
    let name: Substring = text.trimmingPrefix("docker.io/").trimmingPrefix("library/")
    // A colon before the last slash begins a registry's port.
    let last: Substring = name[(name.lastIndex(of: "/") ?? name.startIndex)...]
    let end: String.Index = last.firstIndex { $0 == ":" || $0 == "@" } ?? name.endIndex
    repository = name[..<end]
    version = end == name.endIndex ? ":latest" : name[(last.firstIndex(of: "@") ?? end)...]
  }
}
