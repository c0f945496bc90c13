module example.com/proglog

go 1.27.0

require (
	connectrpc.com/connect/v2 v2.2.0
	github.com/netresearch/go-cron v0.19.0
	google.golang.org/protobuf v1.36.12
)

require github.com/coder/websocket v1.8.17 // indirect
