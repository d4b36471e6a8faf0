apiVersion: v2
name: hillock
description: A durable task broker, as one node or a Raft cluster, with its HTTP gateway and console
type: application
version: 0.7.0
appVersion: "0.7.0"
kubeVersion: ">=1.26.0-0"
keywords: [broker, queue, tasks, raft]
