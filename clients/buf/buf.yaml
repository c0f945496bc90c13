# The API of proglog. Each buf.gen.*.yaml beside this file generates a client
# in one language, and says how to install its plugins.
version: v2
modules:
  - path: proto
