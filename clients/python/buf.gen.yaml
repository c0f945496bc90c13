# scripts/generate/python.ts runs this template, and moves the result into the package proglog._gen.
version: v2
inputs:
  - directory: .
    paths:
      - proto/proglog/v1/group_service.proto
      - proto/proglog/v1/log_service.proto
      - proto/proglog/v1/record.proto
      - proto/proglog/v1/topic_service.proto
      - proto/proglog/v1/transaction_service.proto
  - directory: node_modules/google-proto-files
    paths:
      - node_modules/google-proto-files/google/rpc/error_details.proto
      - node_modules/google-proto-files/google/rpc/status.proto
plugins:
  - protoc_builtin: python
    protoc_path: [python3, -m, grpc_tools.protoc]
    out: .
  - protoc_builtin: pyi
    protoc_path: [python3, -m, grpc_tools.protoc]
    out: .
