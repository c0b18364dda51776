// SPDX-License-Identifier: Apache-2.0

// podman's adapter for the reconciler. podman passes no labels to its network plugins, so
// `PodmanWatcher` reads them from the database that `PodmanStorage` finds and `PodmanDatabase`
// parses.
