// SPDX-License-Identifier: Apache-2.0

@_exported public import APICore

// The requests and responses of weftd's API, as values. `ControlPlane` produces the reports.
//
// Each folder is a topic. Its file `…API.swift` declares the topic's requests; the other files hold
// their bodies (`…Request`) and responses (`…Report`). `check()` or `validated()` of a body throws
// a `RequestError` that names the wrong field and the accepted values.
//
// Rules that hold for all of them: keys are snake_case, addresses are text, counters are whole
// numbers since the daemon started, an absent value is a missing key, and nothing in a report can
// make an encoder fail (shares are clamped to 0…100, so that no NaN gets in).
//
// Policies are in `Policy`, flows and captures in `Flows`, and text rendering is in `ReportText`.

/// A share in percent, between 0 and 100 with one decimal; what is not a number is 0.
func percentage(_ share: Double) -> Double {
  guard share.isFinite else { return 0 }
  return (min(max(share, 0), 100) * 10).rounded() / 10
}
