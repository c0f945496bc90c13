module example.com/proglog

go 1.26.0

require (
	connectrpc.com/connect v1.21.1
	google.golang.org/protobuf v1.36.12
)

require github.com/netresearch/go-cron v0.19.0
