# Generates a connect-python client in the package gen. Run these commands in
# your project's virtual environment, where DIR is the directory of this file:
#
#   pip install connectrpc==0.15.0 protoc-gen-connectrpc==0.15.0 protoc-gen-py==0.7.0
#   buf generate DIR --template DIR/buf.gen.python.yaml
#
# The modules import each other by relative names, so gen.proglog does not
# collide with an installed package named proglog.
version: v2
plugins:
  - local: protoc-gen-py
    out: gen
  - local: protoc-gen-connectrpc
    out: gen
