// SPDX-License-Identifier: Apache-2.0

// The code that pktbench runs for each frame or operation inside a timed section.
//
// This module is optimised for speed. pktbench, which sets up scenarios and reports results, is not
// optimised, so a closure or generic function that runs for each frame belongs here. `ScenarioRun`
// carries cancellation into a workload, and `Sample` carries the measurement out.
