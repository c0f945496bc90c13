apiVersion: v2
name: proglog
description: A durable, replicated commit log.
type: application
version: 0.16.4
appVersion: 0.16.4
