// SPDX-License-Identifier: Apache-2.0

import APICore

/// What Docker or podman knows of a container that matters to `NetworkLabels`. The field names are
/// persisted and replicated.
package struct ContainerDeclaration: Codable, Hashable, Sendable {
  package enum ReplicaState: String, Codable, Sendable {
    case starting, ready, failing, stopping
  }

  package static let composeServiceLabel: String = "com.docker.compose.service"
  /// Lists the keys that the creation request had, after a random word that no image can predict.
  package static let ownKeysLabel: String = "weft.own"
  private static let namesLabel: String = "weft.names"

  /// Stands in for the labels of a starting container that cannot be looked up.
  package static let unknown = ContainerDeclaration(closedBecause: "labels not yet known")

  /// The names by which `weft.*` labels can refer to the container, besides its DNS names.
  package private(set) var names: [String] = []
  /// The DNS names from the image's own `weft.names`, if any. Policy labels do not match these.
  package private(set) var imageNames: [String]?
  /// The Docker Compose project, if any.
  package private(set) var project: String?
  /// The container's own `NetworkLabels`, if they are valid.
  package private(set) var labels: [String: String]?
  /// Why the labels are unusable, which blocks the container in both directions; nil if valid.
  package private(set) var error: String?
  /// Up to eight keys that begin with `weft.` and have no effect.
  private var unknownKeys: [String]?
  /// The service that the container is a replica of.
  package private(set) var service: String?
  /// The container's readiness as a replica of `service`; nil if it is not a replica.
  package var state: ReplicaState?
  package var extraHosts: ExtraHosts?
  /// The Linux bridge, such as `br-1a2b3c`, of each network that `weft.bridges` names.
  package var bridgeInterfaces: [String]?

  private init(closedBecause error: String) { self.error = error }

  /// A container without labels.
  package init(name: String) { names = [name.lowercased()].filter(NetworkLabels.isName) }

  /// Returns nil if there is nothing to declare.
  ///
  /// Runtimes merge the image's labels into `all`, so a label with the image's value counts only if
  /// `ownKeysLabel` lists its key. If the `image` is gone, any label that grants something
  /// may be the image's.
  package init?(name: String, labels all: [String: String], image: [String: String]?) {
    let granting: [String] =
      [NetworkLabels.Key.service, .publish, .bridges, .reset].map(\.rawValue) + [Self.namesLabel]
    let image: [String: String] = image ?? all.filter { granting.contains($0.key) }
    let inherited: Set<String> = Self.imageKeys(of: all, image: image)
    let own: [String: String] = all.filter { !inherited.contains($0.key) }
    let composed: String? = own[Self.composeServiceLabel]
    let given: [String: String] = own.filter { LabelKeyKind($0.key).isDeclaring }
    let unknown: [String] = own.keys.filter { LabelKeyKind($0) == .unknown }.sorted()
    unknownKeys = unknown.isEmpty ? nil : unknown.prefix(8).map { String($0.prefix(128)) }
    if own[Self.namesLabel] == nil {
      imageNames = all[Self.namesLabel]?.split { $0 == "," || $0.isWhitespace }.prefix(64)
        .map { $0.prefix(255).lowercased() }
    }
    guard composed != nil || imageNames != nil || unknownKeys != nil || !given.isEmpty else {
      return nil
    }
    names = [composed, name].compactMap { $0?.lowercased() }.filter(NetworkLabels.isName)
    guard !given.isEmpty else { return }
    project = own["com.docker.compose.project"].map { String($0.prefix(128)) }
    do {
      try adopt(given, isOneOff: own["com.docker.compose.oneoff"] == "True")
    } catch {
      self.error = error.description
    }
  }

  /// Returns the keys whose values may come from the image.
  package static func imageKeys(of all: [String: String], image: [String: String]) -> Set<String> {
    let stamp: String? = all[ownKeysLabel].flatMap { $0 == image[ownKeysLabel] ? nil : $0 }
    let listed: [Substring] = stamp?.split(separator: " ") ?? []
    // Compose sets its own labels on each container, and writes some into images that it builds.
    let isComposed: Bool = all.contains { $0.hasSuffix("compose.config-hash") && image[$0] != $1 }
    return Set(all.filter { image[$0] == $1 }.keys).filter {
      !listed.contains($0[...]) && !(isComposed && $0.hasPrefix("com.docker.compose."))
    }
  }

  private mutating func adopt(
    _ given: [String: String], isOneOff: Bool
  ) throws(RequestValidationError) {
    let parsed = try NetworkLabels(given)
    if let name = parsed.serviceName, names.first != name { names.insert(name, at: 0) }
    guard parsed.ports.isEmpty || !names.isEmpty else {
      throw RequestValidationError(
        "the container's name is no DNS name", accepted: "weft.service a name, like web=80")
    }
    labels = given
    for key in [NetworkLabels.Key.service, .publish].map(\.rawValue) {
      labels?[key] = given[key].map(Self.lowercasingProtocols)
    }
    if !parsed.ports.isEmpty, !isOneOff { (service, state) = (names.first, .starting) }
  }

  /// Hosts before 0.7.0 refuse `/UDP`. The names of interfaces keep their case.
  private static func lowercasingProtocols(in value: String) -> String {
    value.split(separator: "/", omittingEmptySubsequences: false).enumerated().map {
      $0 == 0 ? String($1) : $1.prefix(3).lowercased() + $1.dropFirst(3)
    }.joined(separator: "/")
  }

  /// The keys of `labels` whose origin matters, sorted.
  package static func relevantKeys(of labels: [String: String]) -> [String] {
    labels.keys.filter {
      LabelKeyKind($0) != .ordinary || $0 == composeServiceLabel || $0 == namesLabel
    }.sorted()
  }

  /// Says which keys have no effect; nil if there are none.
  package var unknownKeysWarning: String? {
    unknownKeys.map { keys in
      "Weft ignores the unknown label "
        + keys.map { NetworkLabels.quoted($0[...]) }.joined(separator: ", ")
        + "; its labels are weft.service, weft.publish, weft.allow, weft.egress, weft.bridges, "
        + "weft.reset, weft.bandwidth and weft.names"
    }
  }

  /// Adds the labels of a pod, or of a container that shares this container's network namespace.
  ///
  /// Two values of one key close the container, as the rules cannot tell the processes apart.
  package func sharingNamespace(with other: ContainerDeclaration) -> ContainerDeclaration {
    var result: ContainerDeclaration = self
    result.unknownKeys = unknownKeys ?? other.unknownKeys
    guard other.hasLabels, error == nil else { return result }
    let (own, theirs): ([String: String], [String: String]) = (labels ?? [:], other.labels ?? [:])
    do throws(RequestValidationError) {
      if let key = theirs.keys.sorted().first(where: { own[$0] ?? theirs[$0] != theirs[$0] }) {
        throw RequestValidationError(
          "the label \(key) has different values in one network namespace",
          accepted: "the same value to the pod and its containers, or label only one of them")
      }
      result.error = other.error
      if other.error == nil { try result.adopt(own.merging(theirs) { $1 }, isOneOff: false) }
    } catch {
      result.error = error.description
    }
    if result.error != nil { (result.labels, result.service, result.state) = (nil, nil, nil) }
    return result
  }

  /// The parsed `labels`; nil if they are unusable, which blocks the container.
  package var parsed: NetworkLabels? { error == nil ? try? NetworkLabels(labels ?? [:]) : nil }

  /// The bridge interfaces that `weft.bridges` opens, by their own names or their networks'.
  package var openBridges: Set<String> {
    guard labels?[NetworkLabels.Key.bridges.rawValue] != nil else { return [] }
    return Set((parsed?.bridges ?? []) + (bridgeInterfaces ?? []))
  }

  package var title: String { names.first ?? "container" }

  package var hasPolicy: Bool {
    error != nil
      || NetworkPolicy.Direction.allCases.contains {
        labels?[NetworkLabels.Key($0).rawValue] != nil
      }
  }

  /// Whether the container declares a service, a policy, open bridges or a bandwidth.
  package var hasLabels: Bool { labels != nil || error != nil }
}
