# Generates a TypeScript client in gen/. Run these commands in your project,
# where DIR is the directory of this file:
#
#   npm install @bufbuild/protobuf@2.17.0 @connectrpc/connect@2.4.2
#   npm install --save-dev @bufbuild/buf@1.76.0 @bufbuild/protoc-gen-es@2.17.0
#   npx buf generate DIR --template DIR/buf.gen.typescript.yaml
#
# A web page also needs a transport, and a bundler such as esbuild:
#
#   npm install @connectrpc/connect-web@2.4.2 esbuild@0.28.2
version: v2
plugins:
  - local: protoc-gen-es
    out: gen
    # Node.js, Bun and bundlers read this code as it is. If tsc compiles your
    # project to JavaScript, set import_extension=js.
    opt: [target=ts, import_extension=ts, erasable_syntax=true]
