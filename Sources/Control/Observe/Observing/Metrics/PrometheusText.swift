// SPDX-License-Identifier: Apache-2.0

/// A writer for the Prometheus text exposition format, version 0.0.4.
struct PrometheusText {
  enum Kind: String {
    case counter
    case gauge
  }

  struct Sample {
    /// In output order.
    let labels: [(name: String, value: String)]
    /// The value in the exposition format.
    fileprivate let written: String

    init(_ value: UInt64, _ labels: [(name: String, value: String)] = []) {
      self.labels = labels
      written = "\(value)"
    }

    /// Also supports NaN and infinities.
    init(_ value: Double, _ labels: [(name: String, value: String)] = []) {
      self.labels = labels
      written =
        value.isNaN ? "NaN" : value.isInfinite ? (value < 0 ? "-Inf" : "+Inf") : "\(value)"
    }
  }

  private(set) var text = ""

  /// Writes a metric family, unless `samples` is empty.
  mutating func write(
    _ name: String, _ kind: Kind, _ help: String, _ samples: [Sample]
  ) {
    guard !samples.isEmpty else { return }
    text += "# HELP \(name) \(Self.escaped(help, quotes: false))\n# TYPE \(name) \(kind.rawValue)\n"
    for sample in samples {
      text += "\(name)\(Self.written(sample.labels)) \(sample.written)\n"
    }
  }

  /// Writes a histogram. Bucket counts are cumulative, and the last bound must be infinity.
  mutating func write(
    _ name: String, _ help: String, buckets: [(bound: Double, count: UInt64)], sum: Double
  ) {
    text += "# HELP \(name) \(Self.escaped(help, quotes: false))\n# TYPE \(name) histogram\n"
    for bucket in buckets {
      let bound = Sample(bucket.bound).written
      text += "\(name)_bucket\(Self.written([("le", bound)])) \(bucket.count)\n"
    }
    text += "\(name)_sum \(sum)\n\(name)_count \(buckets.last?.count ?? 0)\n"
  }

  private static func written(_ labels: [(name: String, value: String)]) -> String {
    guard !labels.isEmpty else { return "" }
    let pairs = labels.map { "\($0.name)=\"\(escaped($0.value, quotes: true))\"" }
    return "{\(pairs.joined(separator: ","))}"
  }

  private static func escaped(_ text: String, quotes: Bool) -> String {
    var escaped = ""
    for scalar in text.unicodeScalars {
      switch scalar {
      case "\\": escaped += "\\\\"
      case "\n": escaped += "\\n"
      case "\"" where quotes: escaped += "\\\""
      default: escaped.unicodeScalars.append(scalar)
      }
    }
    return escaped
  }
}
