// SPDX-License-Identifier: Apache-2.0

// The CNI plugin (versions 0.3.0 to 1.1.0) for Podman, containerd and Kubernetes.
//
// The runtime runs it once per operation. `CNIInvocation` parses the environment and standard
// input. The binary acts as either `NetworkPlugin` or `IPAMPlugin`, and prints a `CNIResult` or a
// `PluginError`. `DelegatedIPAMPlugin` runs an external IPAM plugin, and `AttachmentCache` maps
// each `CNIAttachmentID` to its namespace.

import APICore
import FoundationEssentials
import Glibc

if CommandLine.arguments.dropFirst() == ["--version"] {
  print("weft-cni \(Version.withBuildKind)")
  exit(0)
}
let environment = ProcessInfo.processInfo.environment
if environment["CNI_COMMAND"] == "VERSION" {
  // VERSION is the most frequent call, so answer without reading standard input.
  print(SupportedVersions.answer)
  exit(0)
}
var input = Data()
do throws(PluginError) {
  // Check the command first, so that a manual run fails instead of blocking on input.
  let command = try CNIInvocation.Command(environment)
  input = try BoundedInput.read(STDIN_FILENO, "the configuration")
  let invocation = try CNIInvocation(command, environment, input)
  let answer =
    invocation.isIPAMCall
    ? try IPAMPlugin(invocation).run() : try NetworkPlugin(invocation).run()
  if let answer { print(answer) }
} catch {
  print(error.answer(in: SupportedVersions.spoken(in: input)))
  exit(1)
}
