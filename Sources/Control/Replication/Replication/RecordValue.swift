// SPDX-License-Identifier: Apache-2.0

internal import Policy
internal import ServiceAPI

/// The content of a `ReplicatedRecord`, which later versions can extend.
///
/// Hosts skip the fields that they do not know. List a new field in `restrictions` if skipping it
/// would allow traffic that it denies. See "Adding a field" in `docs/internals/gossip.md`.
protocol RecordValue: Codable {
  /// Tells whether a value uses each restriction. The names are persisted.
  static var restrictions: [String: (Self) -> Bool] { get }
  /// What a host applies if it does not know a restriction. With nil, it ignores the record.
  var fallback: Self? { get }
}

extension RecordValue {
  static var restrictions: [String: (Self) -> Bool] { [:] }

  var usedRestrictions: [String] { Self.restrictions.filter { $0.value(self) }.keys.sorted() }

  var envelope: any Encodable { RecordEnvelope(self) }
}

/// The JSON of a `RecordValue`.
///
/// A value without restrictions is written as it is. Any other is nested in its fallback, so that
/// it fails closed also on hosts before Weft 0.7.0, which know nothing of `requires`.
struct RecordEnvelope<Value: RecordValue>: Codable {
  private enum CodingKeys: String, CodingKey { case requires, restricted }

  let value: Value
  /// Whether `value` is only the fallback, because a restriction is unknown.
  let isFallback: Bool

  init(_ value: Value) { (self.value, isFallback) = (value, false) }

  init(from decoder: any Decoder) throws {
    let fields = try decoder.container(keyedBy: CodingKeys.self)
    let required: [String] = try fields.decodeIfPresent([String].self, forKey: .requires) ?? []
    let known: Set<String> = Set(Value.restrictions.keys)
    if required.isEmpty || !known.isSuperset(of: required) {
      (value, isFallback) = (try Value(from: decoder), !required.isEmpty)
    } else {
      (value, isFallback) = (try fields.decode(Value.self, forKey: .restricted), false)
    }
  }

  func encode(to encoder: any Encoder) throws {
    let required: [String] = value.usedRestrictions
    guard !required.isEmpty else { return try value.encode(to: encoder) }
    try value.fallback?.encode(to: encoder)
    var fields = encoder.container(keyedBy: CodingKeys.self)
    try fields.encode(required, forKey: .requires)
    try fields.encode(value, forKey: .restricted)
  }
}

extension NetworkPolicy: RecordValue {
  /// Isolates the same workloads and allows nothing. Ignoring the policy would leave them open.
  var fallback: NetworkPolicy? {
    var closed: NetworkPolicy = self
    closed.spec.policyTypes = Direction.allCases.filter(isolates).map(\.rawValue)
    (closed.spec.ingress, closed.spec.egress) = (nil, nil)
    return closed
  }
}

extension BalancedService: RecordValue {
  /// Takes no connection and publishes no port. Ignoring the service would free its address.
  var fallback: BalancedService? {
    var closed = BalancedService(name: name)
    (closed.address, closed.ports) = (address, ports)
    // Without selectors, the service's name would apply.
    closed.replicas = ["none@0"].compactMap(ReplicaSelector.init)
    return closed
  }
}

extension ImportRecord: RecordValue {
  var fallback: ImportRecord? { nil }
}

extension HostRecord: RecordValue {
  /// Has no containers, so no selector allows them and no service uses them.
  var fallback: HostRecord? {
    var closed: HostRecord = withOnlyServices
    (closed.differenceReader, closed.revision) = (differenceReader, revision)
    return closed
  }
}
