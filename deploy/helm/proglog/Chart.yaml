apiVersion: v2
name: proglog
description: A durable, replicated commit log.
type: application
version: 0.23.0
appVersion: 0.23.0
