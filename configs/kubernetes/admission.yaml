# SPDX-License-Identifier: Apache-2.0
#
# From Kubernetes 1.30: keeps each Weft pod to its own Node; see docs/how-to/kubernetes.md.
# 'make manifests' renders this from charts/weft. Checksum of both: 3307912502
---
# Source: weft/templates/admission.yaml
# Roles cannot tell one node's pod from another's, so any node could publish keys for all.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: weft-own-node}
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [nodes/status]}
  matchConditions:
    - name: weft
      expression: request.userInfo.username == 'system:serviceaccount:kube-system:weft'
    - name: another-node
      expression: >-
        !(object.metadata.name in
        request.userInfo.?extra['authentication.kubernetes.io/node-name'].orValue([]))
  validations:
    - expression: >-
        object.metadata.?annotations == oldObject.metadata.?annotations
        && object.metadata.?labels == oldObject.metadata.?labels
        && object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences
        && object.metadata.?finalizers == oldObject.metadata.?finalizers
        && object.status.?addresses == oldObject.status.?addresses
      message: >-
        Weft's pod may change only its own Node's metadata and addresses; if this is its own Node,
        its token names no node: set the chart's admissionPolicy=false
---
# Source: weft/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: weft-own-node}
spec: {policyName: weft-own-node, validationActions: [Deny]}
