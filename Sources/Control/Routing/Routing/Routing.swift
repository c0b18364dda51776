// SPDX-License-Identifier: Apache-2.0

// Maintains the forwarding state and publishes it to the workers as snapshots.
//
// The control plane gives `ForwardingModel` the local ports, the remote endpoints with their
// `TunnelEndpointPath`s, and the workers' MAC learning events. The model keeps a `MACTable` and
// publishes all changes atomically on `commit()`. Nothing here blocks or reads a clock. Changes
// that do not fit are rejected and counted, or stay pending for a later commit.
//
// `MACTableQuotas` limits MAC learning. `IsolationRules` become `PortIsolation` records.
// `FilterTableBuilder` compiles `PortFilter`s (`RuleList`, `RuleGroup`) into
// `BitVectorRuleClassifier`s, and `Frontend`s through `FrontendTableBuilder`. `FilterController`
// owns the result and the conntrack table.
