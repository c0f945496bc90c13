package proglog

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"example.com/proglog/internal/pb"
)

// Partitioning determines which partition a record with a key belongs to.
type Partitioning int32

const (
	// PartitionByKey selects the partition by the hash of the key, as Kafka's Java client does.
	PartitionByKey = Partitioning(pb.Partitioning_PARTITIONING_KEY)
	// PartitionByClient lets clients choose the partition with [Topic.Partition].
	PartitionByClient = Partitioning(pb.Partitioning_PARTITIONING_CLIENT)
)

// KeyIndexMode determines which partitions of a topic have an index for reads by key.
type KeyIndexMode int32

const (
	// KeyIndexAuto builds the index of a partition when it is first read by key.
	KeyIndexAuto = KeyIndexMode(pb.KeyIndexMode_KEY_INDEX_MODE_AUTO)
	// KeyIndexOn builds the index of every partition.
	KeyIndexOn = KeyIndexMode(pb.KeyIndexMode_KEY_INDEX_MODE_ON)
	// KeyIndexOff deletes the index, so that reads by key scan the partition.
	KeyIndexOff = KeyIndexMode(pb.KeyIndexMode_KEY_INDEX_MODE_OFF)
)

// Order is the ordering guarantee of a consumer group.
type Order int32

const (
	// OrderPerKey processes the records of each key in order.
	OrderPerKey = Order(pb.GroupOrder_GROUP_ORDER_PER_KEY)
	// OrderTotal processes all records in order, by one member at a time.
	OrderTotal = Order(pb.GroupOrder_GROUP_ORDER_TOTAL)
	// OrderNone processes records in any order.
	OrderNone = Order(pb.GroupOrder_GROUP_ORDER_NONE)
)

// TopicSettings holds the settings of a topic. A nil field selects the default, or in an update leaves the setting
// unchanged. Set a field with new, as in Partitions: new(8).
type TopicSettings struct {
	// Partitions is the number of partitions, from 1 to 1,024. Only [Topic.AddPartitions] can change it.
	Partitions *int
	// ReplicationFactor is the number of servers that hold a replica, from 1 to 7.
	ReplicationFactor *int
	// RetentionAge removes older records. 0 disables it.
	RetentionAge *time.Duration
	// RetentionBytes is the size to retain in each partition. 0 disables it.
	RetentionBytes *int64
	// MaxRecordBytes limits the size of a record.
	MaxRecordBytes *int
	// MaxSegmentBytes is the size at which a segment is closed.
	MaxSegmentBytes *int
	// MaxSegmentRecords is the number of records at which a segment is closed.
	MaxSegmentRecords *int
	// ConflictWindowRecords is how many recent records a transaction can be checked against.
	ConflictWindowRecords *int
	// Compaction keeps only the latest record of each key.
	Compaction *bool
	// CompactionMinLag is the minimum age at which a record can be compacted.
	CompactionMinLag *time.Duration
	// CompactionMaxLag is the maximum time that a record waits for compaction. 0 is no limit.
	CompactionMaxLag *time.Duration
	// DeletionRetention is how long a tombstone stays visible after compaction.
	DeletionRetention *time.Duration
	// DeduplicationWindow is how long the topic remembers the ID of a record.
	DeduplicationWindow *time.Duration
	// MaxDelay is the longest delay of a record. 0 rejects delayed records.
	MaxDelay *time.Duration
	// StampWriter records which authenticated caller appended each record.
	StampWriter *bool
	// Compression makes the server store records in compressed batches.
	Compression *bool
	// Transactions allows transactions to append to the topic. It is true by default.
	Transactions *bool
	// Partitioning is PartitionByKey by default. It changes only when a topic with one partition grows.
	Partitioning Partitioning
	// KeyIndex is KeyIndexAuto by default. Set it as in KeyIndex: new(KeyIndexOn).
	KeyIndex *KeyIndexMode
	// PrefixDelimiter is one character, such as "/". It turns the key index on. Reads by prefix do not need it.
	// It is empty by default.
	PrefixDelimiter *string
	// EraseDeletedKeys says which tombstones remove the earlier records of their keys, within CompactionMaxLag. With
	// true, all do, including those that the topic already has. The default, auto, excludes the null values of Kafka's
	// producers. It is nil even in [TopicInfo.Effective], and resetting "erase_deleted_keys" selects it.
	EraseDeletedKeys *bool
	// KeyTTL is the [Record.TTL] of each record with a key that is appended without one. A change affects only later
	// appends. The default, 0, lets no key expire.
	KeyTTL *time.Duration
}

func (s TopicSettings) encode() (*pb.TopicSettings, *Error) {
	var err *Error
	encoded := &pb.TopicSettings{
		Partitions:            unsigned[uint32](s.Partitions, "Partitions", &err),
		ReplicationFactor:     unsigned[uint32](s.ReplicationFactor, "ReplicationFactor", &err),
		RetentionAge:          duration(s.RetentionAge, "RetentionAge", &err),
		RetentionBytes:        unsigned[uint64](s.RetentionBytes, "RetentionBytes", &err),
		MaxRecordBytes:        unsigned[uint32](s.MaxRecordBytes, "MaxRecordBytes", &err),
		MaxSegmentBytes:       unsigned[uint32](s.MaxSegmentBytes, "MaxSegmentBytes", &err),
		MaxSegmentRecords:     unsigned[uint32](s.MaxSegmentRecords, "MaxSegmentRecords", &err),
		ConflictWindowRecords: unsigned[uint32](s.ConflictWindowRecords, "ConflictWindowRecords", &err),
		Compaction:            s.Compaction,
		CompactionMinLag:      duration(s.CompactionMinLag, "CompactionMinLag", &err),
		CompactionMaxLag:      duration(s.CompactionMaxLag, "CompactionMaxLag", &err),
		DeletionRetention:     duration(s.DeletionRetention, "DeletionRetention", &err),
		DeduplicationWindow:   duration(s.DeduplicationWindow, "DeduplicationWindow", &err),
		KeyTtl:                duration(s.KeyTTL, "KeyTTL", &err),
		MaxDelay:              duration(s.MaxDelay, "MaxDelay", &err),
		StampWriter:           s.StampWriter,
		Compression:           s.Compression,
		Transactions:          s.Transactions,
		KeyIndex:              (*pb.KeyIndexMode)(s.KeyIndex),
		PrefixDelimiter:       s.PrefixDelimiter,
		EraseDeletedKeys:      s.EraseDeletedKeys,
	}
	if s.Partitioning != 0 {
		encoded.Partitioning = new(pb.Partitioning(s.Partitioning))
	}
	return encoded, err
}

func decodeTopicSettings(s *pb.TopicSettings) TopicSettings {
	if s == nil {
		return TopicSettings{}
	}
	return TopicSettings{
		Partitions:            signed[int](s.Partitions),
		ReplicationFactor:     signed[int](s.ReplicationFactor),
		RetentionAge:          durationOf(s.RetentionAge),
		RetentionBytes:        signed[int64](s.RetentionBytes),
		MaxRecordBytes:        signed[int](s.MaxRecordBytes),
		MaxSegmentBytes:       signed[int](s.MaxSegmentBytes),
		MaxSegmentRecords:     signed[int](s.MaxSegmentRecords),
		ConflictWindowRecords: signed[int](s.ConflictWindowRecords),
		Compaction:            s.Compaction,
		CompactionMinLag:      durationOf(s.CompactionMinLag),
		CompactionMaxLag:      durationOf(s.CompactionMaxLag),
		DeletionRetention:     durationOf(s.DeletionRetention),
		DeduplicationWindow:   durationOf(s.DeduplicationWindow),
		KeyTTL:                durationOf(s.KeyTtl),
		MaxDelay:              durationOf(s.MaxDelay),
		StampWriter:           s.StampWriter,
		Compression:           s.Compression,
		Transactions:          s.Transactions,
		Partitioning:          Partitioning(s.GetPartitioning()),
		KeyIndex:              (*KeyIndexMode)(s.KeyIndex),
		PrefixDelimiter:       s.PrefixDelimiter,
		EraseDeletedKeys:      s.EraseDeletedKeys,
	}
}

// GroupSettings holds the settings of a consumer group. A nil field selects the default, or in an update leaves the
// setting unchanged. Set a field with new, as in Lease: new(time.Minute).
type GroupSettings struct {
	// Lease is how long a member that has died keeps its records.
	Lease *time.Duration
	// MaxAttempts is the number of failed attempts after which a record is dead-lettered.
	MaxAttempts *int
	// RetryDelay follows the first failed attempt, and doubles with each further one.
	RetryDelay *time.Duration
	// MaxOpenRecords limits the records that are in flight or await redelivery.
	MaxOpenRecords *int
	// MaxDeadLetters is the number of dead letters at which the group stops ("max_aside_records").
	MaxDeadLetters *int
	// MaxBlockedKeys limits the keys that wait for an earlier record ("max_keys_behind").
	MaxBlockedKeys *int
	// ContinuePastDeadLetters delivers the later records of a key with a dead letter ("continue_past_aside").
	ContinuePastDeadLetters *bool
	// HoldsRetention keeps retention from removing records that the group has not processed.
	HoldsRetention *bool
	// Paused stops deliveries. Records in flight can finish, and appends continue.
	Paused *bool
	// MaxExpiries is the number of crashes of its worker after which an isolated record is dead-lettered.
	MaxExpiries *int
	// DecodeGrace is how long workers leave a record that they cannot decode for a newer worker.
	DecodeGrace *time.Duration
	// DeadLetterHold is how long a dead letter that blocks no key holds retention. Zero means no limit.
	DeadLetterHold *time.Duration
	// MaxConcurrency is how many jobs may run at once, in all workers together. Zero means no limit.
	MaxConcurrency *int
	// MaxRate is how many jobs may start in any RatePeriod, in all workers together. Zero means no limit.
	MaxRate *int
	// RatePeriod is from one second, which is the default, to one day.
	RatePeriod *time.Duration
	// SkipTombstones delivers no tombstones. It is off by default, but [Client.CreateQueue] turns it on.
	SkipTombstones *bool
	// Order is OrderPerKey by default. It cannot be changed later.
	Order Order
}

func (s GroupSettings) encode() (*pb.GroupSettings, *Error) {
	var err *Error
	encoded := &pb.GroupSettings{
		Lease:             duration(s.Lease, "Lease", &err),
		MaxAttempts:       unsigned[uint32](s.MaxAttempts, "MaxAttempts", &err),
		RetryDelay:        duration(s.RetryDelay, "RetryDelay", &err),
		MaxOpenRecords:    unsigned[uint32](s.MaxOpenRecords, "MaxOpenRecords", &err),
		MaxAsideRecords:   unsigned[uint32](s.MaxDeadLetters, "MaxDeadLetters", &err),
		MaxKeysBehind:     unsigned[uint32](s.MaxBlockedKeys, "MaxBlockedKeys", &err),
		ContinuePastAside: s.ContinuePastDeadLetters,
		HoldsRetention:    s.HoldsRetention,
		Paused:            s.Paused,
		MaxExpiries:       unsigned[uint32](s.MaxExpiries, "MaxExpiries", &err),
		DecodeGrace:       duration(s.DecodeGrace, "DecodeGrace", &err),
		DeadLetterHold:    duration(s.DeadLetterHold, "DeadLetterHold", &err),
		MaxConcurrency:    unsigned[uint32](s.MaxConcurrency, "MaxConcurrency", &err),
		MaxRate:           unsigned[uint32](s.MaxRate, "MaxRate", &err),
		RatePeriod:        duration(s.RatePeriod, "RatePeriod", &err),
		SkipTombstones:    s.SkipTombstones,
	}
	encoded.Order = pb.GroupOrder(s.Order)
	return encoded, err
}

func decodeGroupSettings(s *pb.GroupSettings) GroupSettings {
	if s == nil {
		return GroupSettings{}
	}
	return GroupSettings{
		Lease:                   durationOf(s.Lease),
		MaxAttempts:             signed[int](s.MaxAttempts),
		RetryDelay:              durationOf(s.RetryDelay),
		MaxOpenRecords:          signed[int](s.MaxOpenRecords),
		MaxDeadLetters:          signed[int](s.MaxAsideRecords),
		MaxBlockedKeys:          signed[int](s.MaxKeysBehind),
		ContinuePastDeadLetters: s.ContinuePastAside,
		HoldsRetention:          s.HoldsRetention,
		Paused:                  s.Paused,
		MaxExpiries:             signed[int](s.MaxExpiries),
		DecodeGrace:             durationOf(s.DecodeGrace),
		DeadLetterHold:          durationOf(s.DeadLetterHold),
		MaxConcurrency:          signed[int](s.MaxConcurrency),
		MaxRate:                 signed[int](s.MaxRate),
		RatePeriod:              durationOf(s.RatePeriod),
		SkipTombstones:          s.SkipTombstones,
		Order:                   Order(s.Order),
	}
}

// unsigned sets *err if the value does not fit.
func unsigned[U uint32 | uint64, S int | int64](value *S, name string, err **Error) *U {
	if value == nil {
		return nil
	}
	if *value < 0 || int64(U(*value)) != int64(*value) {
		*err = invalid("cannot use %d as %s", *value, name)
	}
	return new(U(*value))
}

func signed[S int | int64, U uint32 | uint64](value *U) *S {
	if value == nil {
		return nil
	}
	return new(S(*value))
}

// duration sets *err if the value is negative.
func duration(value *time.Duration, name string, err **Error) *durationpb.Duration {
	if value == nil {
		return nil
	}
	if *value < 0 {
		*err = invalid("cannot use %v as %s", *value, name)
	}
	return durationpb.New(*value)
}

func durationOf(value *durationpb.Duration) *time.Duration {
	if value == nil {
		return nil
	}
	return new(value.AsDuration())
}
