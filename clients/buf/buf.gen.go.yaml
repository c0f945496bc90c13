# Generates a connect-go client in gen/. Run these commands in your Go module,
# where DIR is the directory of this file:
#
#   go get -tool google.golang.org/protobuf/cmd/protoc-gen-go@v1.36.12
#   go get -tool connectrpc.com/connect/v2/cmd/protoc-gen-connect-go@v2.2.0
#   go get connectrpc.com/connect/v2/connecthttp@v2.2.0
#   buf generate DIR --template DIR/buf.gen.go.yaml
version: v2
managed:
  enabled: true
  override:
    # The plugins require an import path. This one works in any module,
    # because no generated package imports another.
    - file_option: go_package_prefix
      value: example.com/app/gen
plugins:
  # google.rpc is left out, because a program panics if it links two copies.
  # Import google.golang.org/genproto/googleapis/rpc/errdetails instead.
  - local: [go, tool, protoc-gen-go]
    out: gen
    opt: paths=source_relative
    exclude_types: [google.rpc]
  # An empty package_suffix puts the clients into the package of the messages.
  - local: [go, tool, protoc-gen-connect-go]
    out: gen
    opt: [paths=source_relative, package_suffix=]
