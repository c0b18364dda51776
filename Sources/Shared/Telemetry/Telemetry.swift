// SPDX-License-Identifier: Apache-2.0

// `CounterBlock`: lock-free counters that one thread writes and others read consistently.
//
// The counters themselves are defined by their users, such as `Forwarding` for workers and ports.
// `TokenBucket` is the rate limiter of both planes.
