package proglog

import (
	"errors"
	"testing"
)

func TestOverlookedTombstoneIsNotRetried(t *testing.T) {
	job := Job[*string]{Delivery: Delivery{StoredRecord: &StoredRecord{Record: Record{Tombstone: true}}}}
	err := guardTombstone([]Job[*string]{job}, func() error { return errors.New(*job.Value) })
	if _, ok := errors.AsType[deadLetter](err); !ok {
		t.Errorf("the error is %v, expected a dead letter", err)
	}
	outage := errors.New("the index is down")
	if err := guardTombstone([]Job[*string]{job}, func() error { return outage }); err != outage {
		t.Errorf("the error is %v, expected that of the handler", err)
	}
}
