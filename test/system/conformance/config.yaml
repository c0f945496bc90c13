# What the server is asked to prove: everything it has. HTTP/1.1 with full duplex does
# not exist; half duplex over HTTP/1.1 is refused, as gRPC and connect-es do.
features:
  versions: [HTTP_VERSION_1, HTTP_VERSION_2]
  protocols: [PROTOCOL_CONNECT, PROTOCOL_GRPC, PROTOCOL_GRPC_WEB]
  codecs: [CODEC_PROTO, CODEC_JSON]
  compressions: [COMPRESSION_IDENTITY, COMPRESSION_GZIP, COMPRESSION_BR]
  supports_h2c: true
  supports_tls: true
  supports_tls_client_certs: true
  supports_connect_get: true
  supports_message_receive_limit: true
