package proglog

import (
	"bytes"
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
