apiVersion: v2
name: millrace
description: A replicated stream broker that speaks RabbitMQ's stream protocol
type: application
kubeVersion: ">=1.25.0-0"
# `make release` fills in both versions.
version: 0.0.0-source
appVersion: 0.0.0-source
