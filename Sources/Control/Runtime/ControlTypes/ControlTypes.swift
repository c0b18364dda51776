// SPDX-License-Identifier: Apache-2.0

// The types that the control plane shares with the rest of the daemon: its settings
// (`ControlPlaneOptions`), its interfaces to the data plane (`ForwardingEngine`, `FastPathTable`)
// and to a previous daemon (`DrainingDaemon`), `ControlPlaneError`, and the kinds of stored
// records. Import this module instead of `ControlPlane` where the actor is not needed.
