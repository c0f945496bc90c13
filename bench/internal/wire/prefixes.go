package wire

import (
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

const (
	fieldDeletion      = 5    // Record
	fieldTTL           = 1701 // Record
	fieldSeconds       = 1    // Duration
	fieldNanos         = 2    // Duration
	fieldSelectedKey   = 11   // ConsumeRequest, ConsumeStreamRequest
	fieldDirection     = 12   // ConsumeRequest
	fieldKeyIsPrefix   = 15   // ConsumeRequest, ConsumeStreamRequest
	fieldResumeOffset  = 2    // ConsumeResponse
	fieldKeyPrefix     = 2    // ListKeysRequest
	fieldPageToken     = 4    // ListKeysRequest
	fieldKeyOrder      = 12   // ListKeysRequest
	fieldNextPageToken = 5    // ListKeysResponse

	newestFirst   = 2
	ascendingKeys = 2
)

// AppendTombstone adds a tombstone to a ProduceRequest.
func AppendTombstone(request, key []byte) []byte {
	return AppendBytes(request, fieldRecords, AppendNumber(AppendBytes(nil, fieldKey, key), fieldDeletion, 1))
}

// AppendTimed adds a record to a ProduceRequest. Its key expires unless ttl is 0.
func AppendTimed(request, key, value []byte, ttl time.Duration) []byte {
	record := AppendBytes(AppendBytes(make([]byte, 0, 128), fieldKey, key), fieldValue, value)
	if ttl > 0 {
		duration := AppendNumber(make([]byte, 0, 16), fieldSeconds, uint64(ttl/time.Second))
		if nanos := ttl % time.Second; nanos > 0 {
			duration = AppendNumber(duration, fieldNanos, uint64(nanos))
		}
		record = AppendBytes(record, fieldTTL, duration)
	}
	return AppendBytes(request, fieldRecords, record)
}

func appendPrefix(request, prefix []byte) []byte {
	return AppendNumber(AppendBytes(request, fieldSelectedKey, prefix), fieldKeyIsPrefix, 1)
}

// PrefixRequest asks Consume for records of a prefix, newest first; before is 0 for the end of the topic.
func PrefixRequest(topic string, prefix []byte, before uint64, count int) []byte {
	request := appendPrefix(AppendBytes(nil, fieldTopic, []byte(topic)), prefix)
	if before > 0 {
		request = AppendNumber(request, fieldOffset, before)
	}
	return AppendNumber(AppendNumber(request, fieldDirection, newestFirst), fieldMaxRecords, uint64(count))
}

// KeyRequest asks Consume for records of a key, oldest first.
func KeyRequest(topic string, key []byte, offset uint64, count int) []byte {
	request := AppendBytes(AppendBytes(nil, fieldTopic, []byte(topic)), fieldSelectedKey, key)
	return AppendNumber(AppendNumber(request, fieldOffset, offset), fieldMaxRecords, uint64(count))
}

// PrefixTailRequest asks ConsumeStream for what is appended under a prefix from now on.
func PrefixTailRequest(topic string, prefix []byte) []byte {
	return appendPrefix(TailRequest(topic), prefix)
}

// ListKeysRequest asks for a page of the keys under a prefix.
func ListKeysRequest(topic string, prefix, token []byte) []byte {
	request := AppendBytes(AppendBytes(nil, fieldTopic, []byte(topic)), fieldKeyPrefix, prefix)
	return AppendBytes(request, fieldPageToken, token)
}

// InKeyOrder makes a ListKeysRequest ask for the keys in ascending order.
func InKeyOrder(request []byte) []byte {
	return AppendNumber(request, fieldKeyOrder, ascendingKeys)
}

// NextPageToken is that of a ListKeysResponse.
func NextPageToken(message []byte) (token []byte) {
	_ = EachAt(message, func(found []byte) { token = found }, fieldNextPageToken)
	return token
}

// ResumeOffset is that of a ConsumeResponse.
func ResumeOffset(message []byte) uint64 {
	for len(message) > 0 {
		field, kind, size := protowire.ConsumeField(message)
		if size < 0 {
			break
		}
		if field == fieldResumeOffset && kind == protowire.VarintType {
			offset, _ := protowire.ConsumeVarint(message[protowire.SizeTag(field):])
			return offset
		}
		message = message[size:]
	}
	return 0
}
