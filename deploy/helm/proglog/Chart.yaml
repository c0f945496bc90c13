apiVersion: v2
name: proglog
description: A durable, replicated commit log.
type: application
version: 0.14.0
appVersion: 0.14.0
