package proglog

import (
	"context"
	"sync"
	"time"
)

// RateLimit lets a worker begin at most Records records in any period of length Per. A worker at its limit receives
// nothing, so the records stay available to other workers and use no attempt.
type RateLimit struct {
	Records int
	Per     time.Duration
}

func (r RateLimit) check() *Error {
	if r != (RateLimit{}) && (r.Records <= 0 || r.Per <= 0) {
		return invalid("cannot use %d records per %v as a rate limit: both must be positive", r.Records, r.Per)
	}
	return nil
}

// permits enforces a RateLimit. A member takes a permit for each record before it asks for the record, and the permit
// is free again one period after the handler has begun. A token bucket would refill during a long poll, and so allow a
// burst above the limit. A nil *permits has no limit.
type permits struct {
	period time.Duration
	// taken has an element for each permit that is not free.
	taken chan struct{}
	// first admits one waiter at a time, in order. With mu, it lets permits that become free together form one batch.
	first chan struct{}
	mu    sync.Mutex
}

func newPermits(limit RateLimit) *permits {
	if limit.Records == 0 {
		return nil
	}
	return &permits{period: limit.Per, taken: make(chan struct{}, limit.Records), first: make(chan struct{}, 1)}
}

// take waits for one permit, and takes up to wanted. It returns their number, which is 0 only if ctx has ended.
func (p *permits) take(ctx context.Context, wanted int) int {
	if p == nil {
		return wanted
	}
	// All waiters have the same context, so this wait ends with it too.
	p.first <- struct{}{}
	defer func() { <-p.first }()
	select {
	case p.taken <- struct{}{}:
		return 1 + p.tryTake(wanted-1)
	case <-ctx.Done():
		return 0
	}
}

// tryTake takes up to wanted permits without waiting, and returns their number.
func (p *permits) tryTake(wanted int) int {
	if p == nil {
		return wanted
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for count := range wanted {
		select {
		case p.taken <- struct{}{}:
		default:
			return count
		}
	}
	return wanted
}

func (p *permits) giveBack(count int) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for range count {
		<-p.taken
	}
}

func (p *permits) spend(count int) {
	if p != nil {
		time.AfterFunc(p.period, func() { p.giveBack(count) })
	}
}
