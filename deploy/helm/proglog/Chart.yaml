apiVersion: v2
name: proglog
description: A durable, replicated commit log.
type: application
version: 0.8.1
appVersion: 0.8.1
