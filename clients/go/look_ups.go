package proglog

import (
	"bytes"
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"example.com/proglog/internal/pb"
)

// ADR 112 explains how concurrent look-ups are combined.
const (
	// With two calls in flight, the server works on one while the client handles the other.
	laneCallsMax = 2
	// A look-up waits at most this long for one of them to end.
	laneWaitMax = 5 * time.Millisecond
	// A call takes half of the look-ups in progress, but at least this many of those that wait.
	laneShareMin     = 16
	ownKeysMax       = 64
	combinedKeysMax  = 256
	combinedBytesMax = 1 << 20
	// A combined call is given up after this multiple of the time of the previous call, within these limits.
	patienceFactor = 4
	patienceMin    = 100 * time.Millisecond
	patienceMax    = time.Second
)

// lookUps combines the concurrent look-ups of a client into few calls.
type lookUps struct {
	// count is the number of look-ups in progress, and lastCall the duration of the last successful call.
	count, lastCall atomic.Int64

	// mu also guards the lanes and their waiters.
	mu sync.Mutex
	// lanes has those with look-ups in progress.
	lanes map[laneID]*lane
}

type laneID struct {
	topic, token string
	partition    int
}

// lane holds the look-ups that can share a call.
type lane struct {
	*lookUps
	id      laneID
	topic   *Topic
	waiting []*waiter
	// sent counts the look-ups of the calls in flight.
	calls, sent int
	// repeating counts the look-ups that a combined call has left without a result. Until they have ended, no others
	// are combined.
	repeating    int
	isSendQueued bool
	timer        *time.Timer
}

type waiter struct {
	keys [][]byte
	// ready is closed when the look-up has its records, or must make its own call and then call end.
	ready   chan struct{}
	records []*StoredRecord
	end     func()
	isGone  bool
}

func (l *lookUps) patience() time.Duration {
	return min(max(patienceFactor*time.Duration(l.lastCall.Load()), patienceMin), patienceMax)
}

// run takes valid keys, and at least one.
func (l *lookUps) run(ctx context.Context, t *Topic, keys [][]byte) ([]*StoredRecord, *Error) {
	began := time.Now()
	isAlone := l.count.Add(1) == 1
	defer l.count.Add(-1)
	if id, ok := l.laneOf(ctx, t, keys, isAlone); ok {
		w := l.join(id, t, keys)
		select {
		case <-w.ready:
		case <-ctx.Done():
			l.mu.Lock()
			w.isGone = true
			l.mu.Unlock()
		}
		if w.records != nil {
			return w.records, nil
		}
		if w.end != nil {
			defer w.end()
		}
	}
	sent := time.Now()
	found, err := t.lookUpSince(ctx, keys, false, began)
	if err == nil {
		l.lastCall.Store(int64(time.Since(sent)))
	}
	return found.records, err
}

// laneOf returns false if the look-up must make its own call.
func (l *lookUps) laneOf(ctx context.Context, t *Topic, keys [][]byte, isAlone bool) (id laneID, ok bool) {
	c, left := t.client, t.client.timeout
	if deadline, has := ctx.Deadline(); has {
		left = min(left, time.Until(deadline))
	}
	// The result for one of the server's own keys can depend on the other keys of its call.
	isReserved := func(key []byte) bool { return key[0] == '$' }
	if len(keys) > ownKeysMax || left <= 2*l.patience() || ctx.Err() != nil || slices.ContainsFunc(keys, isReserved) {
		return id, false
	}
	id = laneID{topic: t.name, partition: t.partition}
	if !c.hasTokenFunc || isAlone {
		return id, !c.hasTokenFunc
	}
	// The function may return another token for each caller.
	ctx, done := until(ctx, c.life)
	defer done()
	ctx, cancel := context.WithTimeout(ctx, min(left/2, answerTime))
	defer cancel()
	token, err := c.token(ctx)
	id.token = token
	return id, err == nil
}

func (l *lookUps) join(id laneID, t *Topic, keys [][]byte) *waiter {
	// The request may outlive a look-up that is canceled.
	w := &waiter{keys: make([][]byte, len(keys)), ready: make(chan struct{})}
	for at, key := range keys {
		w.keys[at] = bytes.Clone(key)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	own := l.lanes[id]
	if own == nil {
		own = &lane{lookUps: l, id: id, topic: t}
		l.lanes[id] = own
	}
	own.waiting = append(own.waiting, w)
	switch {
	case own.isSendQueued:
	case own.calls == 0 || own.repeating > 0:
		own.send(false)
	case own.calls >= laneCallsMax:
		own.startTimer()
	default:
		own.isSendQueued = true
		t.client.tasks.start(own.sendSoon)
	}
	return w
}

// sendSoon first lets the other callers run that the same response has woken.
func (l *lane) sendSoon() {
	runtime.Gosched()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isSendQueued = false
	l.send(false)
}

// send needs the lock. isDue means that the look-ups have waited long enough.
func (l *lane) send(isDue bool) {
	l.waiting = slices.DeleteFunc(l.waiting, func(w *waiter) bool { return w.isGone })
	share := max(laneShareMin, (len(l.waiting)+l.sent+1)/2)
	if l.repeating > 0 {
		share = 1
	}
	for len(l.waiting) > 0 && (isDue || share == 1 || l.calls < laneCallsMax) {
		count := 0
		for keyCount := 0; count < min(len(l.waiting), share); count++ {
			if keyCount += len(l.waiting[count].keys); keyCount > combinedKeysMax {
				break
			}
		}
		l.start(l.waiting[:count])
		l.waiting = l.waiting[count:]
	}
	if len(l.waiting) > 0 {
		l.startTimer()
		return
	}
	if l.timer != nil {
		l.timer.Stop()
	}
	l.waiting, l.timer = nil, nil
	// A timer may still fire after its lane has been replaced.
	if l.calls+l.repeating == 0 && l.lanes[l.id] == l {
		delete(l.lanes, l.id)
	}
}

func (l *lane) startTimer() {
	if l.timer == nil {
		l.timer = time.AfterFunc(laneWaitMax, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.send(true)
		})
	}
}

func (l *lane) start(waiters []*waiter) {
	l.calls, l.sent = l.calls+1, l.sent+len(waiters)
	if len(waiters) == 1 {
		waiters[0].end = func() { l.finish(waiters, nil, false) }
		close(waiters[0].ready)
		return
	}
	l.topic.client.tasks.start(func() { l.finish(waiters, l.combine(waiters), true) })
}

// finish ends a call. A look-up gets all its records from it, so that a partition's keys share a snapshot, or none.
func (l *lane) finish(waiters []*waiter, records []*StoredRecord, isCombined bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls, l.sent = l.calls-1, l.sent-len(waiters)
	end := 0
	for _, w := range waiters {
		if end += len(w.keys); w.isGone || !isCombined {
			continue
		}
		if end <= len(records) {
			w.records = slices.Clone(records[end-len(w.keys) : end])
		} else {
			l.repeating++
			w.end = l.endRepeating
		}
		close(w.ready)
	}
	l.send(false)
}

func (l *lane) endRepeating() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.repeating--
	l.send(false)
}

// combine makes one attempt, and returns the records that fit into its response. An error may concern only one of the
// keys, so it returns none then, and each look-up gets its own error from its own call.
func (l *lane) combine(waiters []*waiter) []*StoredRecord {
	t, sent := l.topic, time.Now()
	ctx, cancel := context.WithCancel(t.client.life)
	defer cancel()
	// After a deadline, the server would count as unavailable.
	defer time.AfterFunc(l.patience(), cancel).Stop()
	request := &pb.GetLatestRequest{MaxBytes: combinedBytesMax, Keys: make([][]byte, 0, len(waiters))}
	for _, w := range waiters {
		request.Keys = append(request.Keys, w.keys...)
	}
	var response pb.GetLatestResponse
	err := t.inChosenPartition(func(name string) *Error {
		request.Topic = name
		c := &call{method: "LogService/GetLatest", leaderOf: name, request: request, response: &response}
		if t.client.hasTokenFunc {
			// The context of a canceled caller may belong to another user by now.
			c.token = func(context.Context) (string, error) { return l.id.token, nil }
		}
		return t.client.transport.once(ctx, c)
	})
	if err != nil || len(response.Results) > len(request.Keys) {
		return nil
	}
	l.lastCall.Store(int64(time.Since(sent)))
	return appendLatest(make([]*StoredRecord, 0, len(response.Results)), &response)
}
