apiVersion: v2
name: ringkeeper
description: A ZooKeeper-compatible coordination server
type: application
version: 0.7.0
appVersion: 0.7.0
# Required for StatefulSet start ordinals and the pod index label.
kubeVersion: ">=1.31.0-0"
keywords: [zookeeper, coordination, configuration, locks, leader election]
