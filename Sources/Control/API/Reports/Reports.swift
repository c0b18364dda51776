// SPDX-License-Identifier: Apache-2.0

@_exported public import APICore

// The request and response types of weftd's API. `ControlPlane` produces the reports.
//
// Each directory is a topic. Its `…API.swift` declares the requests; the other files hold their
// bodies (`…Request`) and responses (`…Report`). A body's `check()` or `validated()` throws a
// `RequestValidationError` that names the invalid field and the accepted values.
//
// JSON conventions: keys are snake_case, addresses are strings, counters are integers since daemon
// start, and nil is an omitted key. Encoding a report cannot fail, because percentages are clamped
// to 0…100 and never NaN.
//
// Policies are in `Policy`, flows and captures in `Flows`, and text rendering is in `ReportText`.

/// Clamps a percentage to 0…100 and rounds it to one decimal. Non-finite values become 0.
func percentage(_ share: Double) -> Double {
  guard share.isFinite else { return 0 }
  return (min(max(share, 0), 100) * 10).rounded() / 10
}
