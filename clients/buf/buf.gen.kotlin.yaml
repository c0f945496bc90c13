# Generates a connect-kotlin client in gen/. Run these commands in your project,
# where DIR is the directory of this file. On another platform, replace
# linux-x86_64 with linux-aarch_64, osx-aarch_64, osx-x86_64 or windows-x86_64.
#
#   mvn dependency:copy -DoutputDirectory=tools -Dartifact=com.connectrpc:protoc-gen-connect-kotlin:0.7.4
#   mvn dependency:copy -DoutputDirectory=tools -Dartifact=com.google.protobuf:protoc:4.37.1:exe:linux-x86_64
#   install tools/protoc-4.37.1-*.exe tools/protoc
#   buf generate DIR --template DIR/buf.gen.kotlin.yaml
version: v2
plugins:
  # google.rpc is left out, because a build can reject duplicate classes. Depend
  # on com.google.api.grpc:proto-google-common-protos instead.
  - protoc_builtin: java
    protoc_path: tools/protoc
    out: gen
    exclude_types: [google.rpc]
  - local: [java, -jar, tools/protoc-gen-connect-kotlin-0.7.4.jar]
    out: gen
