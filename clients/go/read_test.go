package proglog

import (
	"bytes"
	"slices"
	"sync/atomic"
	"testing"
	"time"
)

func TestGrownTopicReturnsAKeyInOrder(t *testing.T) {
	p, topic := newProxiedTopic(t, 1)
	ctx, key := t.Context(), []byte("k")
	_, err := topic.Append(ctx, Record{Key: key, Value: []byte("old")})
	must(t, err)
	must(t, topic.AddPartitions(ctx, 2, PartitionByClient))
	_, err = topic.Partition(1).Append(ctx, Record{Key: key, Value: []byte("new")})
	must(t, err)
	p.before.Store(new(func(method string, body []byte) {
		if method == "Consume" && bytes.Contains(body, []byte("~0")) {
			time.Sleep(patienceTime * 3 / 2)
		}
	}))
	for _, options := range [][]ReadOption{{WithKey(key)}, {WithKey(key), Follow()}} {
		for record, err := range topic.Read(ctx, options...) {
			if must(t, err); string(record.Value) != "old" {
				t.Errorf("with %d options, the first record is %q", len(options), record.Value)
			}
			break
		}
	}
}

func TestTheLastRecordsAreReadOnlyFromTheirPartitions(t *testing.T) {
	p, topic := newProxiedTopic(t, 8)
	ctx := t.Context()
	for partition := range 8 {
		_, err := topic.Partition(partition).Append(ctx, Record{})
		must(t, err)
	}
	var calls atomic.Int32
	p.before.Store(new(func(method string, _ []byte) {
		if method == "Consume" {
			calls.Add(1)
		}
	}))
	var found []int
	for record, err := range topic.Read(ctx, FromLast(2)) {
		must(t, err)
		found = append(found, record.Partition)
	}
	// The first call learns the number of partitions.
	if !slices.Equal(found, []int{6, 7}) || calls.Load() != 1+8+2 {
		t.Errorf("%d calls have returned records of the partitions %v", calls.Load(), found)
	}
}
