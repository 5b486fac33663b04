apiVersion: v2
name: ferrokit-server
description: A Redis-compatible server whose data may outgrow memory, as a primary with replicas or as a cluster
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.25.0-0"
home: https://github.com/ferrokit/ferrokit
keywords: [redis, database, key-value]
