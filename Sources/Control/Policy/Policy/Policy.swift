// SPDX-License-Identifier: Apache-2.0

// Network policies, Kubernetes state and their API types, as pure values. `weft` and `weft-kube`
// link this module, so compiling policies to port rules is left to `PolicyRules`.
//
// `NetworkPolicy` uses `LabelSelector`s to select `Workload`s. `PolicyFileParser` parses and
// validates files through `NormalisedYAML`, `YAMLEventParser` (libyaml) and `YAMLReader`.
// `KubernetesState` and `KubernetesDelta` carry the cluster state to a node. The API takes a
// `PolicyTestRequest` and returns `PolicyTestResult`, `PolicyVerdict` and `PolicyReport`.
