// SPDX-License-Identifier: Apache-2.0

// Decides about the addresses, names, labels and recovery of the containers of Docker and podman.
//
// An adapter (`DockerPlugin`, `Podman`) gives `ContainerFacts` and the runtime's requests to
// `ContainerReconciler`, and carries out each `RuntimeEffect`. The reconciler reaches the rest of
// the control plane through `ContainerHost`. Nothing here does I/O or reads a clock, so all of it
// runs in the simulation.
