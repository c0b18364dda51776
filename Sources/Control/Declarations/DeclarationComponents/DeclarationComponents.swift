// SPDX-License-Identifier: Apache-2.0

// Reconciles services, exports, imports, networks, names and the host's addresses, whether a file,
// a command or a label asks for them (docs/internals/decisions/064-declarations.md).
//
// Each is an `Intent`. `IntentReconciler` decides when to make a `Pass`, which compares intents
// with what exists and makes its requests through `IntentHost`. `IntentLedger` has the state that
// outlasts a pass, from which the status and the refusals of commands are derived.
