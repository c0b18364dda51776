// SPDX-License-Identifier: Apache-2.0

/// What is done on purpose to the frames that come from a port; rates in percent.
package struct FaultReport: Codable, Sendable, Equatable {
  /// Where the generator started.
  package var seed: UInt64
  /// Dropped.
  package var loss: Double
  /// Received twice.
  package var duplication: Double
  /// Overtaken by later ones.
  package var reordering: Double
  /// With some bytes changed.
  package var corruption: Double
  /// Cut off.
  package var truncation: Double

  /// Describes faults.
  package init(
    seed: UInt64, loss: Double = 0, duplication: Double = 0, reordering: Double = 0,
    corruption: Double = 0, truncation: Double = 0
  ) {
    self.seed = seed
    self.loss = loss
    self.duplication = duplication
    self.reordering = reordering
    self.corruption = corruption
    self.truncation = truncation
  }
}

extension FaultReport: CustomStringConvertible {
  /// `loss 10 %, duplication 0.5 %, seed 7`: the kinds that happen, then the seed.
  package var description: String {
    let kinds = [
      ("loss", loss), ("duplication", duplication), ("reordering", reordering),
      ("corruption", corruption), ("truncation", truncation),
    ]
    let shown = kinds.filter { $0.1 > 0 }.map { "\($0.0) \(FaultReport.short($0.1)) %" }
    return (shown + ["seed \(seed)"]).joined(separator: ", ")
  }

  private static func short(_ percent: Double) -> String {
    percent == percent.rounded() ? "\(Int(percent))" : "\(percent)"
  }
}
