package proglog

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// A call waits for this time before its address is checked. Long polls are usually quiet.
	quietTime     = time.Second
	idleQuietTime = 2 * time.Second
	// Soon after a failure, the first check comes early: the client may have moved to the server that caused it.
	failoverTime      = 3 * time.Second
	failoverQuietTime = 250 * time.Millisecond

	// The limits of the three steps of a check.
	firstProbeTime = 500 * time.Millisecond
	witnessTime    = 2 * time.Second
	graceTime      = time.Second
	// recheckTime replaces the first and the third limit for an address that is suspect, or was silent within silentTime.
	recheckTime = 100 * time.Millisecond
	silentTime  = 30 * time.Second
	// lateTime is the last part of each limit. After a pause of the process, it lets responses be read.
	lateTime = 50 * time.Millisecond

	// A call that cannot be repeated is sent without a check if its address has responded within this time.
	recentTime   = 250 * time.Millisecond
	addressesMax = 512
)

var (
	errSilent   = errors.New("the server stopped responding")
	errNotReady = errors.New("the server is not ready")
	// serving is an encoded HealthCheckResponse with the status SERVING.
	serving = []byte{0x08, 1}
)

// health keeps one record for each address. A frozen or cut-off server resets no connection, so without it a call would
// wait for its whole timeout. The rule is described in docs/internals/client-routing.md.
type health struct {
	client *Client
	// urls are the listed addresses. Calls may also go to the advertised addresses of leaders.
	urls []string
	// probe reports whether a server is serving.
	probe func(ctx context.Context, url string) bool

	mu       sync.Mutex
	records  map[string]*healthRecord
	failedAt time.Time
	// leaderLostAt is when a server last reported that the leader had not responded to a forwarded call.
	leaderLostAt time.Time
}

type healthRecord struct {
	// silentAt is zero unless the address has left a probe unanswered, and has not responded since.
	heardAt, silentAt time.Time
	running           *healthCheck
}

type healthCheck struct {
	done  chan struct{}
	fault error
}

// record requires the lock.
func (h *health) record(url string) *healthRecord {
	if h.records[url] == nil {
		putBounded(h.records, url, &healthRecord{}, addressesMax)
	}
	return h.records[url]
}

func (h *health) snapshot(url string) (_ healthRecord, failedAt time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return *h.record(url), h.failedAt
}

// heard notes a successful response.
func (h *health) heard(url string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	record := h.record(url)
	record.heardAt, record.silentAt = time.Now(), time.Time{}
}

// failed notes that a call has found a server unavailable.
func (h *health) failed(err *Error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.failedAt = time.Now()
	if err.Reason == ReasonNoQuorum && err.Metadata["leaderId"] != "" {
		h.leaderLostAt = h.failedAt
	}
}

// isSuspect reports whether an address may be that of a leader that was just lost.
func (h *health) isSuspect(record healthRecord) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return record.heardAt.Before(h.leaderLostAt) && time.Since(h.leaderLostAt) < failoverTime
}

// watch returns the context for a call to url, which ends if the address fails a check. If it has already ended, the
// call must not be sent. A call that cannot be repeated is never given up after that.
func (h *health) watch(ctx context.Context, url string, c *call) (context.Context, func()) {
	if len(h.urls) == 1 && h.urls[0] == url {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	check := func() {
		if fault := h.check(ctx, url); fault != nil {
			cancel(fault)
		}
	}
	// A repeated creation may fail because of its own first attempt.
	isUnsafe := c.isUnsafe || strings.Contains(c.method, "/Create")
	record, failedAt := h.snapshot(url)
	if !record.silentAt.IsZero() || h.isSuspect(record) || isUnsafe && time.Since(record.heardAt) > recentTime {
		check()
	}
	if isUnsafe {
		return ctx, func() { cancel(nil) }
	}
	first, quiet := quietTime, quietTime
	if c.wait > 0 {
		quiet = idleQuietTime
	}
	if time.Since(failedAt) < failoverTime {
		first = failoverQuietTime
	}
	timer := time.AfterFunc(first, func() {
		for left := time.Duration(0); sleep(ctx, left); {
			record, _ := h.snapshot(url)
			if left = time.Until(record.heardAt.Add(quiet)); left <= 0 {
				check()
				left = quiet
			}
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// check returns why calls should go to another server, if they should. Concurrent callers share one check.
func (h *health) check(ctx context.Context, url string) error {
	h.mu.Lock()
	record := h.record(url)
	running := record.running
	if running == nil {
		running = &healthCheck{done: make(chan struct{})}
		record.running = running
		h.client.tasks.start(func() {
			running.fault = h.findFault(url)
			h.mu.Lock()
			defer h.mu.Unlock()
			record.running = nil
			close(running.done)
		})
	}
	h.mu.Unlock()
	select {
	case <-running.done:
		return running.fault
	case <-ctx.Done():
		return nil
	}
}

func (h *health) findFault(url string) error {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(h.client.life)
	defer cancel()
	type answer struct {
		url       string
		isServing bool
	}
	answers := make(chan answer, len(h.urls)+2)
	// pending has an entry for each unanswered probe.
	var pending []string
	ask := func(url string) {
		pending = append(pending, url)
		probes.Go(func() { answers <- answer{url, h.probe(ctx, url)} })
	}
	before, _ := h.snapshot(url)
	isHeard := func() bool {
		now, _ := h.snapshot(url)
		return now.heardAt != before.heardAt
	}
	isAnyServing := false
	// await takes answers until isDone returns true, the address is heard, or the time is up.
	await := func(limit time.Duration, isDone func() bool) {
		for _, part := range []time.Duration{limit - lateTime, lateTime} {
			for end := time.After(part); end != nil && !isDone() && !isHeard(); {
				select {
				case <-end:
					end = nil
				case got := <-answers:
					at := slices.Index(pending, got.url)
					pending = slices.Delete(pending, at, at+1)
					if got.isServing {
						isAnyServing = true
						h.heard(got.url)
					}
				}
			}
		}
	}
	hasAnswered := func() bool { return !slices.Contains(pending, url) }
	first, grace := firstProbeTime, graceTime
	isRecheck := h.isSuspect(before) || time.Since(before.silentAt) < silentTime
	if isRecheck {
		first, grace = recheckTime, recheckTime
	}

	ask(url)
	if await(first, hasAnswered); isHeard() {
		return nil
	}

	// Unless another server is serving, the cause may be the client's own link, and there is no better server.
	start := time.Now()
	ask(url)
	for _, other := range h.urls {
		if other != url {
			ask(other)
		}
	}
	if await(witnessTime, func() bool { return isAnyServing || len(pending) == 0 }); !isAnyServing {
		return nil
	}

	if await(grace+2*time.Since(start), hasAnswered); isHeard() {
		return nil
	}
	if hasAnswered() {
		return errNotReady
	}
	if !isRecheck {
		h.mu.Lock()
		defer h.mu.Unlock()
		for _, silent := range pending {
			h.record(silent).silentAt = time.Now()
		}
	}
	return errSilent
}

type healthAnswer struct {
	// serverID is empty unless the server is serving.
	serverID, clusterID string
	// isUp is also true if a proxy or a rate limit has refused the check.
	isUp bool
}

// askHealth makes a health check without a token.
func askHealth(ctx context.Context, via pools, url string) healthAnswer {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url+"/grpc.health.v1.Health/Check", nil)
	if err != nil {
		return healthAnswer{}
	}
	request.Header.Set("Content-Type", "application/proto")
	response, err := via.roundTrip(request)
	if err != nil {
		return healthAnswer{}
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(response.Body, 16))
	if response.StatusCode != http.StatusOK || len(body) != len(serving) {
		return healthAnswer{isUp: response.StatusCode < 500}
	}
	answer := healthAnswer{clusterID: response.Header.Get(clusterIDHeader), isUp: bytes.Equal(body, serving)}
	if answer.isUp {
		answer.serverID = response.Header.Get(serverIDHeader)
	}
	return answer
}
