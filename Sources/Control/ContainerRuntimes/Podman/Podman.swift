// SPDX-License-Identifier: Apache-2.0

// The labels of podman's containers. podman passes no labels to its network plugins, so
// `PodmanWatcher` reads them from the database that `PodmanStorage` finds and `PodmanDatabase`
// parses.
