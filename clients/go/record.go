package proglog

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"example.com/proglog/internal/pb"
)

const (
	idCharactersMax = 256
	keyBytesMax     = 1024
	ttlMax          = 100_000 * 24 * time.Hour
	// The server adds headers with this prefix, and an append cannot set them.
	reservedPrefix = "proglog-"
	// Offsets and times in microseconds stay below this value.
	numberLimit = 1 << 53
	// The numbers of two fields of the message Record.
	keyField, valueField = 1, 2
)

// Forever is the [Record.TTL] of a key that never expires, even in a topic with [TopicSettings.KeyTTL].
const Forever time.Duration = math.MaxInt64

// Record is the content of a record. An append copies it, so the caller may reuse its slices.
type Record struct {
	// Key identifies the entity that the record belongs to. It selects the partition, and a consumer group processes
	// the records of each key in order.
	Key     []byte
	Value   []byte
	Headers []Header
	// Tombstone deletes Key, and erases its earlier records: see [TopicSettings.EraseDeletedKeys]. It cannot be delayed.
	Tombstone bool
	// TTL makes Key expire this long after the append, unless it gets another record before. 0 selects the topic's
	// [TopicSettings.KeyTTL]. Any other value needs the permission delete. In a copy of a record, it starts again.
	TTL time.Duration
	// ID deduplicates the record, and has up to 256 characters. If a record with the same key and ID was appended
	// within the topic's deduplication window, by any process, this one is not appended.
	ID string
	// Delay holds the record back from consumer groups for this time. Reads return it immediately.
	Delay time.Duration
	// NotBefore is like Delay, but a time on the server's clock. A record can have only one of the two.
	NotBefore time.Time
	// EventTime is an optional time of the producer's choice. Kafka's clients see it as the record's timestamp.
	EventTime time.Time

	// read is nil unless the record was read, and has something that the fields above cannot express.
	read *remainder
}

// remainder is what Kafka's producers can store beyond the fields of a Record. A copy of the record keeps it.
type remainder struct {
	// nullHeaders has the names of the headers with a null value, by their positions in Headers.
	nullHeaders map[int]string
	// isKeylessTombstone permits a tombstone without a key.
	isKeylessTombstone bool
	// isTombstone is true if the record was read as a tombstone. Its copy must not count as a new deletion.
	isTombstone bool
}

func (r *remainder) isNull(position int, header Header) bool {
	if r == nil || len(header.Value) > 0 {
		return false
	}
	name, found := r.nullHeaders[position]
	return found && name == header.Name
}

// serverHeaders are those that other clients show among the headers of a record that they read.
var serverHeaders = []string{"proglog-id", "proglog-not-before", "proglog-original-offset", "proglog-writer"}

// Header is metadata of a record. Headers keep their order, and a name may occur more than once.
type Header struct {
	Name  string
	Value []byte
}

// Header returns the value of the last header with this name, or nil if there is none.
func (r Record) Header(name string) []byte {
	for _, header := range slices.Backward(r.Headers) {
		if header.Name == name {
			return header.Value
		}
	}
	return nil
}

// SetHeader replaces all headers with this name by one. It does not affect copies of the record.
func (r *Record) SetHeader(name string, value []byte) {
	hasName := func(header Header) bool { return header.Name == name }
	// The other headers keep their positions where possible, because those identify the null values.
	at := slices.IndexFunc(r.Headers, hasName)
	if at < 0 {
		at = len(r.Headers)
	}
	r.Headers = slices.Insert(slices.DeleteFunc(slices.Clone(r.Headers), hasName), at, Header{name, value})
}

// StoredRecord is a record that was read from a topic.
type StoredRecord struct {
	Record
	// ID is the ID with which the record was appended, if any. The ID of the embedded Record is empty, so that appending
	// it again does not count as a duplicate. To give such a copy an ID, set the field of the copy.
	ID string
	// Partition is 0 if the topic is not partitioned.
	Partition int
	// Offset is the position of the record in its partition.
	Offset int64
	// Time is when the server appended the record.
	Time time.Time
	// Expired is true if the server has appended this tombstone because its key has expired.
	Expired bool
	// Writer is the authenticated caller that appended the record, if the topic has the setting StampWriter.
	Writer string
	// OriginalOffset is the offset that the append returned. It differs from Offset when a consumer group receives a
	// delayed record.
	OriginalOffset int64

	// originalTime is the time that the append of a delayed record returned, if a consumer group has received it.
	originalTime time.Time

	// originalPartition is the partition of the append, if a consumer group has received the record after a split.
	originalPartition *int

	mark cursorMark
	// source is the name of the partition, or of the only one's topic, if a consumer group has delivered the record.
	source string
	// hasTotalOrder is true if that group processes all records in order, whatever their keys.
	hasTotalOrder bool
}

// Cursor returns the position of [Topic.Read] after this record, in all partitions that the read covers. Pass it to
// [AfterCursor] to resume without a gap or a repeat. The text is URL-safe, and the libraries for other languages accept
// it too. It is empty for a record that did not come from a read.
func (r *StoredRecord) Cursor() string { return r.mark.String() }

// ExpiryTime returns when the key expires, unless it gets another record before. It is zero if the key never does.
func (r *StoredRecord) ExpiryTime() time.Time {
	if r.TTL == 0 || r.TTL == Forever {
		return time.Time{}
	}
	return cmp.Or(r.originalTime, r.Time).Add(r.TTL)
}

// encode validates a record and encodes it as a Record message. options is nil if the record needs none.
func (r *Record) encode() (encoded []byte, options *pb.RecordOptions, _ *Error) {
	// Most records have only these two fields, which are much cheaper to encode without a message.
	encoded = make([]byte, 0, len(r.Key)+len(r.Value)+8)
	encoded = appendField(appendField(encoded, keyField, r.Key), valueField, r.Value)
	if len(r.Headers) > 0 || r.Tombstone || r.TTL != 0 || !r.EventTime.IsZero() {
		var err *Error
		if encoded, err = r.appendOtherFields(encoded); err != nil {
			return nil, nil, err
		}
	}
	if r.ID == "" && r.Delay == 0 && r.NotBefore.IsZero() {
		return encoded, nil, nil
	}
	options = &pb.RecordOptions{Id: r.ID}
	switch {
	// The server counts UTF-16 code units, and would reject the other records of the batch too.
	case !utf8.ValidString(r.ID) || len(r.ID) > idCharactersMax && len(utf16.Encode([]rune(r.ID))) > idCharactersMax:
		return nil, nil, invalid("an ID must be valid UTF-8 of at most %d characters, counted in UTF-16 code units",
			idCharactersMax)
	case r.Delay < 0:
		return nil, nil, invalid("cannot use the negative delay %v", r.Delay)
	case r.Delay > 0 && !r.NotBefore.IsZero():
		return nil, nil, invalid("cannot use both Delay and NotBefore for one record")
	case r.Delay > 0:
		options.Due = &pb.RecordOptions_Delay{Delay: durationpb.New(r.Delay)}
	case !r.NotBefore.IsZero():
		if !isValidTime(r.NotBefore) {
			return nil, nil, invalid("NotBefore must be between the years 1970 and 2255")
		}
		options.Due = &pb.RecordOptions_NotBeforeUnixUs{NotBeforeUnixUs: r.NotBefore.UnixMicro()}
	}
	return encoded, options, nil
}

func appendField(encoded []byte, number protowire.Number, content []byte) []byte {
	if len(content) == 0 {
		return encoded
	}
	return protowire.AppendBytes(protowire.AppendTag(encoded, number, protowire.BytesType), content)
}

func (r *Record) appendOtherFields(encoded []byte) ([]byte, *Error) {
	message := pb.Record{Deletion: r.Tombstone}
	if r.Tombstone && len(r.Key) == 0 && (r.read == nil || !r.read.isKeylessTombstone) {
		return nil, invalid("a tombstone needs a key")
	}
	if r.Tombstone && r.read != nil && r.read.isTombstone {
		message.Erases = new(false)
	}
	switch {
	case r.TTL == 0:
	case r.Tombstone || len(r.Key) == 0:
		return nil, invalid("cannot use a TTL for a tombstone or a record without a key")
	case r.TTL == Forever:
		message.Ttl = &durationpb.Duration{}
	case r.TTL < 0 || r.TTL > ttlMax:
		return nil, invalid("cannot use the TTL %v: expected up to 100,000 days, or Forever", r.TTL)
	default:
		message.Ttl = durationpb.New(max(r.TTL, time.Millisecond))
	}
	for position, header := range r.Headers {
		if slices.Contains(serverHeaders, header.Name) {
			continue
		}
		if strings.HasPrefix(header.Name, reservedPrefix) {
			return nil, invalid("cannot use the header %q: names that start with %q are reserved",
				header.Name, reservedPrefix)
		}
		encoded := &pb.Header{Name: header.Name, Value: header.Value}
		if r.read.isNull(position, header) {
			encoded.IsNull = new(true)
		}
		message.Headers = append(message.Headers, encoded)
	}
	if !r.EventTime.IsZero() {
		message.ClientTimeUnixUs = new(r.EventTime.UnixMicro())
	}
	encoded, err := proto.MarshalOptions{}.MarshalAppend(encoded, &message)
	if err != nil {
		return nil, invalid("cannot encode the record: %v", err)
	}
	return encoded, nil
}

func isValidTime(t time.Time) bool { return t.Unix() >= 0 && t.Unix() < numberLimit/1_000_000 }

func decodeRecord(consumed *pb.ConsumedRecord, partition int) *StoredRecord {
	content := consumed.GetRecord()
	r := &StoredRecord{
		Record:    Record{Key: content.GetKey(), Value: content.GetValue(), Tombstone: content.GetDeletion()},
		Partition: partition, Offset: int64(consumed.GetOffset()), Time: time.UnixMicro(consumed.GetAppendTimeUnixUs()),
	}
	r.OriginalOffset = r.Offset
	if content != nil && content.ClientTimeUnixUs != nil {
		r.EventTime = time.UnixMicro(*content.ClientTimeUnixUs)
	}
	if ttl := content.GetTtl(); ttl != nil {
		r.TTL = cmp.Or(ttl.AsDuration(), Forever)
	}
	r.Expired = content.GetDeletionCause() == pb.DeletionCause_DELETION_CAUSE_EXPIRY
	var nullHeaders map[int]string
	for _, header := range content.GetHeaders() {
		name, isReserved := strings.CutPrefix(header.Name, reservedPrefix)
		switch {
		case !isReserved:
			if header.GetIsNull() {
				if nullHeaders == nil {
					nullHeaders = map[int]string{}
				}
				nullHeaders[len(r.Headers)] = header.Name
			}
			r.Headers = append(r.Headers, Header{header.Name, header.Value})
		case name == "id":
			r.ID = string(header.Value)
		case name == "writer":
			r.Writer = string(header.Value)
		case name == "not-before":
			us, _ := strconv.ParseInt(string(header.Value), 10, 64)
			r.NotBefore = time.UnixMicro(us)
		case name == "original-offset":
			r.OriginalOffset, _ = strconv.ParseInt(string(header.Value), 10, 64)
			if us := originalTimeUs(content.ProtoReflect().GetUnknown()); us > 0 {
				r.originalTime = time.UnixMicro(us)
			}
		}
	}
	if r.Tombstone || nullHeaders != nil {
		r.read = &remainder{nullHeaders, r.Tombstone && len(r.Key) == 0, r.Tombstone}
	}
	return r
}

// originalTimeField is the undeclared field in which the copy of a delayed record has the append time of its original.
const originalTimeField = 8

// originalTimeUs returns the last such time in a record's unknown fields, or 0.
func originalTimeUs(fields []byte) (us int64) {
	for {
		number, kind, size := protowire.ConsumeField(fields)
		if size < 0 {
			return us
		}
		if number == originalTimeField && kind == protowire.VarintType {
			value, _ := protowire.ConsumeVarint(fields[protowire.SizeTag(number):])
			us = int64(value)
		}
		fields = fields[size:]
	}
}

func checkKeys(keys ...[]byte) *Error {
	if slices.ContainsFunc(keys, func(key []byte) bool { return len(key) == 0 || len(key) > keyBytesMax }) {
		return invalid("a key to look up must have 1 to %d bytes", keyBytesMax)
	}
	return nil
}
