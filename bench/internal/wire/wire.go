// Package wire encodes and decodes Protobuf messages without generated code, so that a load
// generator takes little CPU time from the server that shares its cores. The field numbers are
// those of proto/proglog/v1.
package wire

import "google.golang.org/protobuf/encoding/protowire"

const (
	fieldTopic           = 1 // of every request
	fieldRecords         = 2 // ProduceRequest
	fieldKey             = 1 // Record
	fieldValue           = 2 // Record
	fieldFirstOffset     = 1 // ProduceResponse
	fieldLastOffset      = 2 // ProduceResponse
	fieldOffset          = 2 // ConsumeStreamRequest
	fieldLastRecords     = 3 // ConsumeRequest, ConsumeStreamRequest
	fieldEndOffset       = 7 // ConsumeStreamRequest
	fieldMaxRecords      = 7 // ConsumeRequest
	fieldBatches         = 1 // ProduceStreamRequest
	fieldAcknowledgement = 1 // ProduceStreamResponse
	fieldRecord          = 3 // ConsumedRecord
	fieldKeys            = 2 // GetLatestRequest
	fieldResults         = 1 // GetLatestResponse
	fieldLatest          = 1 // LatestRecord
)

// FieldConsumed is a record of a ConsumeStreamResponse.
const FieldConsumed = 1

// recordRoom is more than the tags and lengths of one record.
const recordRoom = 24

// ProduceRequest is a batch of records with these values; an empty topic is left out.
func ProduceRequest(topic string, values [][]byte) []byte {
	size := len(topic) + recordRoom
	for _, value := range values {
		size += len(value) + recordRoom
	}
	request := make([]byte, 0, size)
	if topic != "" {
		request = AppendBytes(request, fieldTopic, []byte(topic))
	}
	for _, value := range values {
		record := protowire.SizeTag(fieldValue) + protowire.SizeBytes(len(value))
		request = protowire.AppendTag(request, fieldRecords, protowire.BytesType)
		request = protowire.AppendVarint(request, uint64(record))
		request = AppendBytes(request, fieldValue, value)
	}
	return request
}

// KeyedProduceRequest is a batch of records with these keys, and the same value.
func KeyedProduceRequest(topic string, keys []string, value []byte) []byte {
	request := AppendBytes(nil, fieldTopic, []byte(topic))
	for _, key := range keys {
		request = AppendRecord(request, []byte(key), value)
	}
	return request
}

// AppendRecord adds a record with a key to a ProduceRequest.
func AppendRecord(request, key, value []byte) []byte {
	size := protowire.SizeTag(fieldKey) + protowire.SizeBytes(len(key)) +
		protowire.SizeTag(fieldValue) + protowire.SizeBytes(len(value))
	request = protowire.AppendTag(request, fieldRecords, protowire.BytesType)
	request = protowire.AppendVarint(request, uint64(size))
	return AppendBytes(AppendBytes(request, fieldKey, key), fieldValue, value)
}

// LatestRequest asks GetLatest for the last record of each key.
func LatestRequest(topic string, keys ...[]byte) []byte {
	request := AppendBytes(nil, fieldTopic, []byte(topic))
	for _, key := range keys {
		request = AppendBytes(request, fieldKeys, key)
	}
	return request
}

// EachLatestValue calls visit with the value of every record of a GetLatestResponse.
func EachLatestValue(message []byte, visit func(value []byte)) error {
	return EachAt(message, visit, fieldResults, fieldLatest, fieldRecord, fieldValue)
}

// EachRecord calls visit with every encoded record of a ProduceRequest.
func EachRecord(request []byte, visit func(record []byte)) error {
	return eachField(request, func(field protowire.Number, record []byte) {
		if field == fieldRecords {
			visit(record)
		}
	})
}

// ProduceResponse acknowledges the records from the offset first to last.
func ProduceResponse(first, last uint64) []byte {
	return AppendNumber(AppendNumber(nil, fieldFirstOffset, first), fieldLastOffset, last)
}

// ProduceStreamRequest is one batch as a message of a ProduceStream.
func ProduceStreamRequest(batch []byte) []byte { return AppendBytes(nil, fieldBatches, batch) }

// ReadRequest asks ConsumeStream for the records of a topic from its start; end is
// the offset to stop at, or 0 to go on.
func ReadRequest(topic string, end uint64) []byte {
	request := AppendBytes(nil, fieldTopic, []byte(topic))
	request = AppendNumber(request, fieldOffset, 0)
	if end > 0 {
		request = AppendNumber(request, fieldEndOffset, end)
	}
	return request
}

// NewestRequest asks Consume for the last record of a topic.
func NewestRequest(topic string) []byte {
	request := AppendNumber(AppendBytes(nil, fieldTopic, []byte(topic)), fieldLastRecords, 1)
	return AppendNumber(request, fieldMaxRecords, 1)
}

// TailRequest asks ConsumeStream for what is appended from now on.
func TailRequest(topic string) []byte {
	return AppendNumber(AppendBytes(nil, fieldTopic, []byte(topic)), fieldLastRecords, 0)
}

// CountAcknowledgements counts those of a ProduceStreamResponse.
func CountAcknowledgements(message []byte) (count int, err error) {
	err = eachField(message, func(field protowire.Number, _ []byte) {
		if field == fieldAcknowledgement {
			count++
		}
	})
	return count, err
}

// EachValue calls visit with the value of every record of a ConsumeStreamResponse.
func EachValue(message []byte, visit func(value []byte)) error {
	return EachAt(message, visit, FieldConsumed, fieldRecord, fieldValue)
}

// EachAt calls visit with every length-delimited field at a path of field numbers.
func EachAt(message []byte, visit func(value []byte), path ...protowire.Number) error {
	return eachField(message, func(field protowire.Number, value []byte) {
		if field != path[0] {
			return
		}
		if len(path) == 1 {
			visit(value)
		} else {
			_ = EachAt(value, visit, path[1:]...)
		}
	})
}

// AppendBytes appends a length-delimited field.
func AppendBytes(to []byte, field protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(to, field, protowire.BytesType), value)
}

// AppendNumber appends a varint field.
func AppendNumber(to []byte, field protowire.Number, value uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(to, field, protowire.VarintType), value)
}

// eachField calls visit for every field that is bytes.
func eachField(message []byte, visit func(field protowire.Number, value []byte)) error {
	for len(message) > 0 {
		field, kind, size := protowire.ConsumeTag(message)
		if size < 0 {
			return protowire.ParseError(size)
		}
		message = message[size:]
		if kind == protowire.BytesType {
			value, size := protowire.ConsumeBytes(message)
			if size < 0 {
				return protowire.ParseError(size)
			}
			visit(field, value)
			message = message[size:]
			continue
		}
		size = protowire.ConsumeFieldValue(field, kind, message)
		if size < 0 {
			return protowire.ParseError(size)
		}
		message = message[size:]
	}
	return nil
}
