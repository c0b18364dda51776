// SPDX-License-Identifier: Apache-2.0

// Assembles weftd from the control plane and the data plane.
//
// Start with `Daemon`: it takes a `Configuration`, reserves the worker cores, starts the data
// plane's `Engine`, the `ControlPlane` and the API (`DaemonService`), and shuts them down.
// `ConfigurationReloader` rereads the `ConfigurationLoader` on SIGHUP. `PreviousDaemon` and
// `ReplacementDaemon` are the two sides of an upgrade. `LineLogHandler` formats the log, and
// `ExitCode` lists the exit codes.
