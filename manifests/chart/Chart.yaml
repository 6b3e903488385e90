# Generated from manifests/base by make manifests.
apiVersion: v2
name: weft
description: A virtual network for Kubernetes without an agent on the nodes
kubeVersion: ">=1.30.0-0"
home: https://github.com/weft-net/weft
version: 0.1.0
appVersion: v0.1.0
