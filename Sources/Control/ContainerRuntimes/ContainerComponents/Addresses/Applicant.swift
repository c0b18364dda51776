// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Inet

/// One endpoint of a Docker container, and the rules for which address is its own
/// (docs/internals/decisions/059-stable-addresses.md).
struct Applicant {
  /// The short ID; empty for a container that is yet to be created.
  let id: String
  let name: String
  let wish: AddressWish
  let pool: NetworkPool
  var hasProxySettings: Bool = true
  var image: String = ""

  func ownEntry(in history: AddressHistory) -> AddressHistory.Entry? {
    entries(with: .container(id), in: history).first
  }

  /// Whether the wish may be a mark of which a tool has copied only the address.
  func mayBeCopy(in history: AddressHistory) -> Bool {
    originals(in: history).contains { original in
      if hasProxySettings, !wish.isFixed { return true }
      let isOwnOrUsed: Bool =
        original.container.map { $0.id == id || $0.isProvisional != true } ?? true
      return isOwnOrUsed && original.image == image
    }
  }

  /// Whether Weft has chosen the address of the wish, and so may give another.
  func isMarked(in history: AddressHistory) -> Bool {
    guard wish.mark == nil else { return true }
    guard mayBeCopy(in: history) else { return false }
    if let own = ownEntry(in: history)?.container { return own.recognition == .mark }
    return originals(in: history).contains {
      $0.container != nil || [$0.name, $0.currentName].contains(name)
    }
  }

  /// Returns the entry of the address that is due to the applicant under its present name. It may
  /// still name the container that the applicant replaces.
  func dueEntry(in history: AddressHistory) -> AddressHistory.Entry? {
    let own: AddressHistory.Entry? = ownEntry(in: history)
    if let own, own.container?.isProvisional != true || own.name == name { return own }
    // Some tools rename a container, and then copy it under the former name.
    let replaced: [AddressHistory.Entry] =
      (originals(in: history) + markedEntries(in: history)).filter { $0.name == name }
      + entries(with: .name(name), in: history)
    if let entry = AddressHistory.latest(of: replaced.filter { $0.container?.id != id }) ?? own {
      return entry
    }
    // The proxy has reserved this address before Docker chose the container's name.
    guard let entry = wish.address.flatMap({ history.entries[$0] }), entry.container == nil,
      entry.mark == nil, let mark = wish.mark, entry.name == mark
    else { return nil }
    return entry
  }

  /// Whether the wish is that of a removed container, whose name the applicant may yet get.
  func mayAwaitName(in history: AddressHistory) -> Bool {
    originals(in: history).contains { $0.container == nil }
  }

  /// The entries of the containers, present or removed, whose mark has the address of the wish.
  /// A mark from before a correction counts only for the container that the applicant replaces.
  private func originals(in history: AddressHistory) -> [AddressHistory.Entry] {
    guard let address: IPv4Address = wish.address else { return [] }
    return entries(with: .mark(address), in: history)
      + entries(with: .formerMark(address), in: history).filter { $0.name == name }
  }

  /// The entry at the address that the applicant's mark names. It finds the original if only the
  /// copy's mark was corrected.
  private func markedEntries(in history: AddressHistory) -> [AddressHistory.Entry] {
    guard wish.mark != nil, let entry = wish.address.flatMap({ history.entries[$0] }),
      entry.container?.recognition == .mark, isInPool(entry)
    else { return [] }
    return [entry]
  }

  private func entries(
    with key: AddressHistory.Key, in history: AddressHistory
  ) -> [AddressHistory.Entry] {
    history.entries(with: key).filter(isInPool)
  }

  private func isInPool(_ entry: AddressHistory.Entry) -> Bool {
    entry.isOfDockerNetwork && pool.subnet.contains(entry.prefix.address)
      && entry.prefix.length <= pool.range.length
      // The network may have been created again with another range.
      && (entry.container != nil || pool.range.contains(entry.prefix.address))
  }
}

extension Applicant {
  init(_ facts: ContainerFacts, _ wish: AddressWish, in pool: NetworkPool) {
    self.init(
      id: facts.id, name: DockerName.permanent(facts.name), wish: wish, pool: pool,
      hasProxySettings: facts.hasProxySettings, image: facts.image)
  }

  /// Adds to `dueEntry` a free address that the history has lost, as with the store.
  func dueAddress(on host: any ContainerHost) -> IPv4Address? {
    if let entry = dueEntry(in: host.history) { return entry.prefix.address }
    return wish.address.flatMap { host.history.entries[$0] == nil && host.isFree($0) ? $0 : nil }
  }
}
