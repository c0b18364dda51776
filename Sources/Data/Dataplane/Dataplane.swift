// SPDX-License-Identifier: Apache-2.0

// Moves frames. Nothing in here decides where a station is; the snapshot says so.
//
// A `Worker` is one core's loop, and `breathe()` one turn of it: it draws a `Batch` of `Frame`s
// from a `PortQueue` (one queue of one port), lets the stages (Stages/, Filter/; `Worker+Pipeline`
// has their order) write a `Verdict` for each frame, and then disposes of every frame exactly once:
// sent, or dropped with a reason that has a counter. `FrameMemory` is where the frames are and
// which chunks are free, `PortTable` the queues a worker serves, `IdlePolicy` when it spins and
// when it sleeps.
//
// Drivers/ has a folder for each kind of port: a `WorkerQueue` that moves frames, and a
// `PortDevice` that opens and closes. `QueueDriver` lists them. Offload/ is about GSO packets.
//
// A stage owns its state and never sees the worker; `FrameIO` has what stages share. Output/ is the
// last stage: floods, frames that are too long, sleeve datagrams and encryption.
//
// Faults/ makes a port bad on purpose. HandOver/ is how workers send through each other's queues.
// `ActiveObserver` shows batches to Tracing/, which records a frame's way while a `TraceControl`
// has an order, and to Watching/, which counts flows and captures frames.
// `Engine` owns the workers and their ports, and is what the control plane's side talks to.
