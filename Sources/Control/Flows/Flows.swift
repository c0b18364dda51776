// SPDX-License-Identifier: Apache-2.0

// What people ask and are told about connections and captures (docs/how-to/observing.md); values
// only.
//
// A `FlowReport` is one connection, or all of a kind; a `FlowQuery` chooses some, and a `FlowPage`
// is its answer. `PolicySuggestion` makes policies of them. A `CaptureRequest` begins a capture,
// of which a `CaptureReport` tells. A `ConnectivityDiagnosis` says why one container does not reach
// another.
