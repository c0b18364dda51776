# SPDX-License-Identifier: Apache-2.0
apiVersion: v2
name: weft
description: Weft as the network of a cluster's pods, with network policies and Services
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.22.0-0"
keywords: [cni, network, networkpolicy]
