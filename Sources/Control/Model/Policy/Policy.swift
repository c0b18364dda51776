// SPDX-License-Identifier: Apache-2.0

// Network policies and labels, with their requests and text, as pure values. `weft` and `weft-kube`
// link this module, so compiling policies to port rules is left to `PolicyRules`.
//
// `NetworkPolicy` uses `LabelSelector`s to select `Workload`s. `PolicyFileParser` parses and
// validates files through `NormalisedYAML`, `YAMLEventParser` (libyaml) and `YAMLReader`.
// `NetworkLabels` parses the labels with which a container declares its services and policy.
