apiVersion: v2
name: proglog
description: A durable, replicated commit log.
type: application
version: 0.12.1
appVersion: 0.12.1
