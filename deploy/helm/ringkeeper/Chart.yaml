apiVersion: v2
name: ringkeeper
description: A coordination server that ZooKeeper's clients use without a change
type: application
version: 0.2.0
appVersion: 0.2.0
# Numbers of pods that begin with 1, and their labels.
kubeVersion: ">=1.31.0-0"
keywords: [zookeeper, coordination, configuration, locks, leader election]
