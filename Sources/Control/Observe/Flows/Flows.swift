// SPDX-License-Identifier: Apache-2.0

// API value types for flow monitoring and packet capture (docs/how-to/observing.md).
//
// A `FlowQuery` returns a `FlowQueryResponse` of `FlowReport`s, from which `PolicySuggestion`
// generates network policies. `CaptureRequest` starts a capture and `CaptureReport` shows its
// progress. `ConnectivityDiagnosis` explains why one container cannot reach another.
