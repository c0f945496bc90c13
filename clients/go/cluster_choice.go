package proglog

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	clusterIDHeader = "Proglog-Cluster-Id"

	// How long a survey waits for the first response, and then for the others. A majority ends it at once.
	firstResponseTime = 2 * time.Second
	surveyGraceTime   = 500 * time.Millisecond
	// Until a cluster has had a majority, calls repeat the survey in the background at this interval.
	surveyInterval = 10 * time.Second
)

// clusterChoice keeps a client with several addresses in one cluster. A server that has lost its data may have created a
// second cluster at its old address. The rule is described in docs/internals/client-routing.md.
type clusterChoice struct {
	client *Client
	probes pools
	// urls are the listed addresses, without duplicates.
	urls []string
	// hasResponse is set by the first successful response. Calls then stop waiting for surveys that get none.
	hasResponse atomic.Bool

	mu sync.Mutex
	// id is empty until an address has reported a cluster.
	id string
	// reported has the latest ID of each address. A silent address keeps its entry, so that a slow response does not end
	// a conflict.
	reported    map[string]string
	hadMajority bool
	// isDue is true if the next call must wait for a survey.
	isDue    bool
	repeatAt time.Time
	// running is closed when the survey in progress ends. It is nil if there is none.
	running     chan struct{}
	lastWarning string
}

func newClusterChoice(t *transport) *clusterChoice {
	urls := slices.Compact(slices.Sorted(slices.Values(t.urls)))
	return &clusterChoice{client: t.client, probes: t.probes, urls: urls, reported: map[string]string{}, isDue: true}
}

// failed notes a failed call. If another cluster has refused it, the client may have to follow a restore.
func (c *clusterChoice) failed(url string, err *Error) {
	if id := err.Metadata["clusterId"]; err.Reason == ReasonWrongServer && id != "" && slices.Contains(c.urls, url) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.reported[url], c.isDue = id, true
	}
}

// check precedes every call. It returns the cluster that the call must name, or why it must not go to this address. If
// ctx has ended, the call must not be sent either.
func (c *clusterChoice) check(ctx context.Context, url string) (id, fault string) {
	if len(c.urls) < 2 {
		return "", ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	mustWait := c.isDue || c.faultOf(url) != ""
	if c.running == nil && (mustWait || !c.hadMajority && time.Now().After(c.repeatAt)) {
		c.running, c.repeatAt = make(chan struct{}), time.Now().Add(surveyInterval)
		c.client.tasks.start(c.survey)
	}
	if running := c.running; mustWait {
		c.mu.Unlock()
		select {
		case <-running:
		case <-ctx.Done():
		}
		c.mu.Lock()
	}
	return c.id, c.faultOf(url)
}

// isUndecided requires the lock.
func (c *clusterChoice) isUndecided() bool {
	return !c.hadMajority && len(slices.Compact(slices.Sorted(maps.Values(c.reported)))) > 1
}

// faultOf requires the lock.
func (c *clusterChoice) faultOf(url string) string {
	if c.isUndecided() {
		var all []string
		for _, one := range slices.Sorted(maps.Keys(c.reported)) {
			all = append(all, one+" to "+c.reported[one])
		}
		return "the addresses lead to different clusters (" + strings.Join(all, ", ") +
			"); stop the wrong server, or remove its address"
	}
	if id := c.reported[url]; id != "" && id != c.id {
		return fmt.Sprintf("it belongs to cluster %s, but this client uses cluster %s", id, c.id)
	}
	return ""
}

func (c *clusterChoice) survey() {
	results := c.askAll()
	c.mu.Lock()
	maps.Copy(c.reported, results)
	maps.DeleteFunc(c.reported, func(_, id string) bool { return id == "" })
	warnings := c.choose()
	close(c.running)
	c.running, c.isDue = nil, !c.hasResponse.Load()
	c.mu.Unlock()
	// The program's logger may call this client.
	for _, warning := range warnings {
		c.client.logger.Warn("proglog: " + warning)
	}
}

// askAll returns the results of the probes that have ended in time. An ID is empty if the address has reported none.
func (c *clusterChoice) askAll() map[string]string {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(c.client.life)
	defer cancel()
	type answer struct {
		url string
		healthAnswer
	}
	answers := make(chan answer, len(c.urls))
	for _, url := range c.urls {
		probes.Go(func() { answers <- answer{url, askHealth(ctx, c.probes, url)} })
	}
	results, start, hasResponse := map[string]string{}, time.Now(), false
	await := func(limit time.Duration, isDone func() bool) {
		for _, part := range []time.Duration{limit - lateTime, lateTime} {
			for end := time.After(part); end != nil && !isDone() && len(results) < len(c.urls); {
				select {
				case <-end:
					end = nil
				case got := <-answers:
					results[got.url] = got.clusterID
					hasResponse = hasResponse || got.isUp || got.clusterID != ""
				}
			}
		}
	}
	if await(firstResponseTime, func() bool { return hasResponse }); hasResponse {
		c.hasResponse.Store(true)
		grace := surveyGraceTime + 2*min(firstResponseTime, time.Since(start))
		await(grace, func() bool { return c.majorityOf(results) != "" })
	}
	return results
}

// choose requires the lock.
func (c *clusterChoice) choose() (warnings []string) {
	previous := c.id
	if majority := c.majorityOf(c.reported); majority != "" {
		c.id, c.hadMajority = majority, true
	} else if !c.hadMajority && !c.isUndecided() {
		for _, only := range c.reported {
			c.id = only
		}
	}
	if previous != "" && previous != c.id {
		warnings = append(warnings, "the addresses now lead to cluster "+c.id+" instead of cluster "+previous)
	}
	warning := ""
	if at := slices.IndexFunc(c.urls, func(url string) bool { return c.faultOf(url) != "" }); at >= 0 {
		warning = "cannot use " + c.urls[at] + ": " + c.faultOf(c.urls[at])
	}
	if warning != "" && warning != c.lastWarning {
		warnings = append(warnings, warning)
	}
	c.lastWarning = warning
	return warnings
}

func (c *clusterChoice) majorityOf(reported map[string]string) string {
	counts := map[string]int{}
	for _, id := range reported {
		if counts[id]++; id != "" && 2*counts[id] > len(c.urls) {
			return id
		}
	}
	return ""
}
