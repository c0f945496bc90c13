package proglog

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
)

// readSet reads the keys of one run of a transaction, and keeps the conditions of its commit. It is safe for concurrent
// use.
type readSet struct {
	mu sync.Mutex
	// given replaces the server in a test.
	given givenReader
	// states holds the earliest read of each key in each partition.
	states map[topicKey][]keyState
	// snapshotCount is the number of requests whose results may be inconsistent with each other.
	snapshotCount int
	// outage is the error of a read that may succeed later.
	outage *Error
}

type topicKey struct{ topic, key string }

func (s *readSet) reader() keyReader {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.given != nil {
		return maps.Clone(s.given)
	}
	return serverReader{}
}

func (s *readSet) give(topic *Topic, records []*StoredRecord) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.given == nil {
		s.given = givenReader{}
	}
	for _, record := range records {
		record.Offset = int64(len(s.given[topic.name]))
		record.OriginalOffset = record.Offset
		s.given[topic.name] = append(s.given[topic.name], record)
	}
}

// status returns the number of snapshots, and the outage.
func (s *readSet) status() (int, *Error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.snapshotCount, s.outage
}

func (s *readSet) conditions() []keyState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Concat(slices.Collect(maps.Values(s.states))...)
}

func (s *readSet) statesOf(topic *Topic, key []byte) []keyState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.states[topicKey{topic.name, string(key)}])
}

// note adds the result of a read, and returns its error.
func (s *readSet) note(ctx context.Context, err *Error, states ...keyState) *Error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		if err.Retryable && ctx.Err() == nil {
			s.outage = err
		}
		return err
	}
	if s.states == nil {
		s.states = map[topicKey][]keyState{}
	}
	snapshots := map[[2]uint64]bool{}
	for _, state := range states {
		snapshots[[2]uint64{state.topicID, state.since}] = true
		id := topicKey{state.topic.name, state.key}
		if at := slices.IndexFunc(s.states[id], state.hasPlaceOf); at < 0 {
			s.states[id] = append(s.states[id], state)
		} else if state.since < s.states[id][at].since {
			s.states[id][at] = state
		}
	}
	s.snapshotCount += len(snapshots)
	return nil
}

func (s keyState) hasPlaceOf(other keyState) bool {
	return s.name == other.name && s.topicID == other.topicID
}

// homeOf returns the partition in which a key was read or found, or the topic if the server can select it.
func (s *readSet) homeOf(topic *Topic, key []byte) *Topic {
	states := s.statesOf(topic, key)
	home := newestOf(states)
	if len(states) == 1 {
		home = states[0]
	}
	if home.topic == nil || home.name == topic.name {
		return topic
	}
	return home.topic
}

// read returns the states of each key.
func (s *readSet) read(ctx context.Context, topic *Topic, keys ...[]byte) (map[string][]keyState, *Error) {
	states, err := s.reader().states(ctx, topic, keys, false)
	found := map[string][]keyState{}
	for _, state := range states {
		found[state.key] = append(found[state.key], state)
	}
	return found, s.note(ctx, err, states...)
}

func (s *readSet) history(ctx context.Context, topic *Topic, key []byte, from uint64) ([]*StoredRecord, *Error) {
	records, state, err := s.reader().history(ctx, topic, key, from)
	layout := layoutOf(err)
	if layout == nil || topic.partition != anyPartition {
		return records, s.note(ctx, err, state)
	}
	// One look-up of all partitions would not show whether several have the key.
	var states []keyState
	for partition := range layout.count {
		found, err := s.reader().states(ctx, topic.Partition(partition), [][]byte{key}, true)
		if err := s.note(ctx, err, found...); err != nil {
			return nil, err
		}
		states = append(states, found...)
	}
	last, err := soleRecordOf(states)
	if err != nil {
		return nil, err
	}
	if last != nil {
		return s.history(ctx, topic.Partition(last.Partition), key, from)
	}
	// These reads fail if a partition may have lost the whole history.
	for _, state := range states {
		if _, err := s.history(ctx, topic.Partition(state.partition), key, 0); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// renew reads the keys again, and moves their conditions to the end of their partitions. It fails if one has changed,
// or cannot be read.
func (s *readSet) renew(ctx context.Context) bool {
	byName := map[string][]keyState{}
	for _, state := range s.conditions() {
		byName[state.name] = append(byName[state.name], state)
	}
	renewed := map[topicKey][]keyState{}
	for _, states := range byName {
		keys := make([][]byte, len(states))
		for at, state := range states {
			keys[at] = []byte(state.key)
		}
		present, err := s.reader().states(ctx, states[0].place(), keys, true)
		if err != nil {
			return false
		}
		for at, state := range states {
			now := present[at]
			// If the key's records have disappeared, compaction may have removed a later tombstone with them.
			isGone := now.last == nil && (state.last != nil || state.isPartial)
			if !now.hasPlaceOf(state) || isGone || now.last != nil && uint64(now.last.Offset) >= state.since {
				return false
			}
			state.since = now.since
			id := topicKey{state.topic.name, state.key}
			renewed[id] = append(renewed[id], state)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.states = renewed
	return true
}

// newestOf returns the state whose record has the latest append time, or the zero value. Of equal times, a record wins
// over the copy of a tombstone.
func newestOf(states []keyState) (newest keyState) {
	rankOf := func(s keyState) int64 {
		if s.last.Tombstone {
			return 2 * s.last.Time.UnixMicro()
		}
		return 2*s.last.Time.UnixMicro() + 1
	}
	for _, s := range states {
		if s.last != nil &&
			(newest.last == nil || cmp.Or(cmp.Compare(rankOf(s), rankOf(newest)), s.partition-newest.partition) > 0) {
			newest = s
		}
	}
	return newest
}

// soleRecordOf returns the last record of a key whose history is in one partition.
func soleRecordOf(states []keyState) (*StoredRecord, *Error) {
	newest := newestOf(states)
	for _, other := range states {
		if other.last != nil && other.last != newest.last && !other.last.Tombstone {
			return nil, refusal(ReasonKeysSpanPartitions, map[string]string{"topic": other.topic.name},
				"cannot use the history of key %.100q in a transaction: it has records in partitions %d and %d of topic %q, "+
					"so no offset orders them", other.key, other.partition, newest.partition, other.topic.name)
		}
	}
	return newest.last, nil
}
