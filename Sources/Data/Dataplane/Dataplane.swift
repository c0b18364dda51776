// SPDX-License-Identifier: Apache-2.0

// The userspace data plane. It forwards frames according to the control plane's snapshot.
//
// A `Worker` runs the loop of one core. Each iteration receives a `Batch` of `Frame`s from a
// `PortQueue`, runs the stages (Stages/ and Filter/, ordered in `Worker+Pipeline`) to assign each
// frame a `Verdict`, and then sends each frame or drops it with a counted reason. `FrameMemory`
// holds the packet buffers, `PortTable` the worker's queues, and `WaitPolicy` decides between
// spinning and sleeping.
//
// Drivers/ has a directory for each port type, with a `WorkerQueue` for I/O and a `PortDevice` for
// setup and teardown. `QueueDriverDispatch` lists the drivers. Offload/ implements GSO and GRO.
//
// A stage owns its state and has no access to the worker; shared state is in `StageResources`.
// Congestion/ marks and drops frames to keep queues short.
// Output/ is the last stage: flooding, MTU handling, sleeve packing and encryption.
//
// Faults/ injects faults. Handoff/ passes frames between workers. `TraceAndMonitorObserver` feeds
// Tracing/ (packet traces) and Monitoring/ (flows and captures). `Engine` owns the workers and
// ports and is the entry point for the control plane.
