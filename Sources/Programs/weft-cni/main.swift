// SPDX-License-Identifier: Apache-2.0

// Puts containers of podman, containerd and Kubernetes on the overlay, as they ask for it: by the
// Container Network Interface, versions 0.3.0 to 1.1.0.
//
// It is started for each container, with what is wanted in the environment and a configuration on
// standard input, and answers on standard output. `CNIInvocation` is what it was asked,
// `NetworkPlugin` and `IPAMPlugin` the two roles in which it can be asked, `CNIResult` and
// `PluginError` the two answers. `DelegatedIPAMPlugin` asks another program for addresses.
// `AttachmentCache` say which attachment was made for which `CNIAttachmentID`.

import FoundationEssentials
import Glibc
import Reports

if CommandLine.arguments.dropFirst() == ["--version"] {
  print("weft-cni \(Version.text)")
  exit(0)
}
let environment = RuntimeEnvironment.read()
if environment["CNI_COMMAND"] == "VERSION" {
  // Asked for more often than all else together, and so answered before anything is read.
  print(SupportedVersions.answer)
  exit(0)
}
var input = Data()
do throws(PluginError) {
  // First, so that somebody who starts it by hand is told and not waited for.
  let command = try CNIInvocation.Command(environment)
  input = try BoundedInput.read(STDIN_FILENO, "the configuration")
  let invocation = try CNIInvocation(command, environment, input)
  let answer =
    invocation.isForAddresses
    ? try IPAMPlugin(invocation).run() : try NetworkPlugin(invocation).run()
  if let answer { print(answer) }
} catch {
  print(error.answer(in: SupportedVersions.spoken(in: input)))
  exit(1)
}
