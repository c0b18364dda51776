// SPDX-License-Identifier: Apache-2.0

// Stub dependencies for control plane tests, which override only the methods they need.
//
// - `IdleEngine`: a no-op data plane.
// - `IdleHost`: no-op host networking.
