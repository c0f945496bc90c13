package wire

import (
	"fmt"

	"google.golang.org/grpc/mem"
)

// Codec sends a []byte unchanged, and passes a received message to a function. The function
// must not keep the message, because its buffer returns to a pool.
type Codec struct{}

func (Codec) Name() string { return "proto" }

func (Codec) Marshal(message any) (mem.BufferSlice, error) {
	bytes, ok := message.([]byte)
	if !ok {
		return nil, fmt.Errorf("cannot send a %T: expected []byte", message)
	}
	return mem.BufferSlice{mem.SliceBuffer(bytes)}, nil
}

func (Codec) Unmarshal(data mem.BufferSlice, into any) error {
	take, ok := into.(func(message []byte) error)
	if !ok {
		return fmt.Errorf("cannot receive into a %T: expected a function", into)
	}
	message := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer message.Free()
	return take(message.ReadOnlyData())
}
