// SPDX-License-Identifier: Apache-2.0

// Network policies as people and Kubernetes write them, and what weftd says about them; values
// only. `weft` and `weft-kube` use this module, so it knows nothing of ports and their rules:
// `PolicyRules` makes those.
//
// `NetworkPolicy` is the model, with `LabelSelector`, and `Workload` is whom it is about.
// `PolicyFile` reads and checks files, whose `NormalisedYAML` libyaml cuts into `YAMLEventParser`
// and of which `YAMLReader` makes values. `KubernetesState` is all that a node has to know of its
// Kubernetes, and `KubernetesDelta` what has changed of that.
// `PolicyTestRequest` asks what would become of a connection; `PolicyTestResult`, with
// `PolicyVerdict`, and `PolicyReport` are the answers of the API.
