// SPDX-License-Identifier: Apache-2.0

import APICore
import Inet

// Hosts before Weft 0.7.0 reject a service with an unknown field or syntax. Five options therefore
// travel as markers: selectors that match no container. Label values have no colons, so the parts
// of a marker are joined with hyphens.
//
// A sixth marks the services of files, so that those hosts serve them too.
//
// Add no marker: a new option is an ordinary field (see `RecordValue`).
extension BalancedService {
  private static let nearbyMarker: String = "weft.nearby=true@0"
  private static let resetMarker: String = "weft.reset=failing@0"
  private static let fileMarker: String = "weft.source=file@0"

  /// A host before 0.6.0 serves only the first port of a range, and publishes none of it.
  package var forRecord: BalancedService { record(with: []) }

  /// Like `forRecord`, for a service that ends once no host's files declare it.
  package var forRecordOfFiles: BalancedService { record(with: [Self.fileMarker]) }

  package var isRecordOfFiles: Bool { replicas.contains { $0.rawValue == Self.fileMarker } }

  private func record(with further: [String]) -> BalancedService {
    var markers: [String] = further + publish.filter(needsMarker).map(\.publishMarker)
    markers += ports.filter(\.isRange).map { "weft.range=\($0.ports)-\($0.transport)@0" }
    if reset == .failing { markers.append(Self.resetMarker) }
    // Weft 0.5 expects this marker last.
    if prefersNearby { markers.append(Self.nearbyMarker) }
    guard !markers.isEmpty else { return self }
    var record: BalancedService = self
    record.publish.removeAll(where: needsMarker)
    record.ports = ports.compactMap {
      PortMapping(rawValue: "\($0.port):\($0.target)/\($0.transport)")
    }
    // Without selectors, the service's name applies.
    record.replicas += ((replicas.isEmpty ? [name] : []) + markers).compactMap(ReplicaSelector.init)
    (record.nearby, record.reset) = (nil, nil)
    return record
  }

  package var fromRecord: BalancedService {
    var service: BalancedService = self
    var published: [PortMapping] = []
    service.replicas = []
    for selector in replicas where selector.rawValue != Self.fileMarker {
      if selector.rawValue == Self.nearbyMarker {
        service.nearby = true
      } else if selector.rawValue == Self.resetMarker {
        service.reset = .failing
      } else if let mapping = PortMapping(publishMarker: selector) {
        published.append(mapping)
      } else if let range = PortMapping(rangeMarker: selector) {
        service.widen(to: range)
      } else {
        service.replicas.append(selector)
      }
    }
    // An older host may have changed the other ports without knowing of these.
    service.publish += published.filter {
      service.port(behind: $0) != nil && !publish.contains(where: $0.collides)
    }
    guard service.replicas != replicas else { return self }
    if service.replicas.map(\.rawValue) == [name] { service.replicas = [] }
    return service
  }

  /// `publish` in the order in which `fromRecord` returns it.
  var publishInRecordOrder: [PortMapping] {
    publish.filter { !needsMarker($0) } + publish.filter(needsMarker)
  }

  private func needsMarker(_ published: PortMapping) -> Bool {
    published.scope != nil || port(behind: published)?.isRange == true
  }

  private mutating func widen(to range: PortMapping) {
    guard ports.count(where: range.collides) == 1,
      let index = ports.firstIndex(where: range.collides),
      (ports[index].port, ports[index].target) == (range.port, range.target)
    else { return }
    ports[index] = range
  }
}

extension PortMapping {
  /// Like `weft.private=8080-80-tcp,weft.interface=wg0@0`. A range has its count as a fourth part.
  fileprivate var publishMarker: String {
    let place: String =
      switch scope {
      case .address(let address): ",weft.address=" + address.description.replacing(":", with: "-")
      case .interface(let name): ",weft.interface=" + name
      case nil: ""
      }
    let key: String = scope == nil ? "weft.public" : "weft.private"
    return "\(key)=\(port)-\(target)-\(transport)\(isRange ? "-\(count)" : "")\(place)@0"
  }

  fileprivate init?(publishMarker marker: ReplicaSelector) {
    guard case .labels(let labels) = marker.mark,
      let parts: [Substring] = (labels["weft.private"] ?? labels["weft.public"])?.split(
        separator: "-"),
      3...4 ~= parts.count, let port = UInt16(parts[0]), let target = UInt16(parts[1]),
      let count = parts.count == 4 ? UInt16(parts[3]) : 1
    else { return nil }
    let address: UnderlayAddress? = labels["weft.address"].flatMap {
      UnderlayAddress($0.replacing("-", with: ":"))
    }
    let scope: String =
      address.map { PortScope.address($0).rawValue } ?? labels["weft.interface"] ?? ""
    let numbers: String = "\(PortRange(port, count: count)):\(PortRange(target, count: count))"
    self.init(
      rawValue: (labels["weft.private"] == nil ? "" : "\(scope):") + "\(numbers)/\(parts[2])")
  }

  fileprivate init?(rangeMarker marker: ReplicaSelector) {
    guard case .labels(let labels) = marker.mark,
      let parts: [Substring] = labels["weft.range"]?.split(separator: "-"), parts.count == 3
    else { return nil }
    self.init(rawValue: "\(parts[0])-\(parts[1])/\(parts[2])")
  }
}
