# Stock Go code for the messages and for grpc-go. The plugins are the tools of go.mod:
# go build -o ../../../../dist/clients/go/plugins/ tool
version: v2
clean: true
inputs:
  - directory: ../../../../proto
    # What the program calls.
    paths:
      - ../../../../proto/log/v1/log.proto
      - ../../../../proto/proglog/v1/log_service.proto
      - ../../../../proto/proglog/v1/record.proto
      - ../../../../proto/proglog/v1/topic_service.proto
managed:
  enabled: true
  override:
    - file_option: go_package_prefix
      value: example.com/proglog-clients/gen
plugins:
  - local: ../../../../dist/clients/go/plugins/protoc-gen-go
    out: gen
    opt: paths=source_relative
  - local: ../../../../dist/clients/go/plugins/protoc-gen-go-grpc
    out: gen
    opt: paths=source_relative
