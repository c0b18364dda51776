// SPDX-License-Identifier: Apache-2.0

internal import Config
internal import HostAPI

extension Configuration {
  /// Names each `[[port]]` or `[[vtep]]` that differs in `next`. Empty for any other key, and if
  /// only the order differs.
  func changes(ofRepeatedSection key: String, in next: Configuration) -> [ReloadReport.Change] {
    switch key {
    case "port": Self.changes(key, from: ports, to: next.ports, place: \.place, name: \.title)
    case "vtep":
      Self.changes(key, from: vteps, to: next.vteps, place: \.address) { "\($0.address)" }
    default: []
    }
  }

  /// A section counts as changed if the other list has a different one with the same `place`.
  private static func changes<Section: Hashable, Place: Hashable>(
    _ key: String, from old: [Section], to new: [Section], place: (Section) -> Place,
    name: (Section) -> String
  ) -> [ReloadReport.Change] {
    let kept: Set<Section> = Set(old).intersection(new)
    let gone: [Section] = old.filter { !kept.contains($0) }
    let come: [Section] = new.filter { !kept.contains($0) }
    let changed: Set<Place> = Set(gone.map(place)).intersection(come.map(place))
    let removals: [ReloadReport.Change] = gone.filter { !changed.contains(place($0)) }
      .map { ReloadReport.Change(.removed, key, name: name($0)) }
    return removals
      + come.map {
        ReloadReport.Change(changed.contains(place($0)) ? .changed : .added, key, name: name($0))
      }
  }
}

extension AttachRequest {
  fileprivate var place: [String?] { [netns ?? memif ?? dpdk?.name, interface] }

  fileprivate var title: String {
    names?.first ?? place.compactMap(\.self).joined(separator: " ")
  }
}
