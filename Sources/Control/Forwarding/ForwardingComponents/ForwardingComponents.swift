// SPDX-License-Identifier: Apache-2.0

// `ForwardingController` is the only writer of the forwarding model. It applies the other
// components' requests and the workers' learning events, publishes snapshots, and mirrors them into
// the fast path's maps with `FastPathTableWriter`. `ListenerController` decides which floods each
// port wants.
