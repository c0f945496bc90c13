package proglog

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect/v2"
)

const (
	serverIDHeader    = "Proglog-Server-Id"
	forwardedToHeader = "Proglog-Forwarded-To"

	// A program that makes fewer forwarded calls to a server gains nothing from another connection.
	hintsMin  = 4
	probeTime = 2 * time.Second
	// A server that has not responded for this time must be found again before it gets a call.
	unusedTime = time.Minute

	hintedPartitionsMax = 10_000
	hintedServersMax    = 256
)

var (
	// hintPattern matches ID@HOST:PORT. It admits nothing that could add a user, a path or a query to a URL.
	hintPattern = regexp.MustCompile(`^([\w.-]{1,64})@((?:[\w.-]{1,253}|\[[\da-fA-F:.]{2,45}\]):\d{1,5})$`)
	openPattern = regexp.MustCompile(`^http://[^/]+$`)
)

// leaders sends calls straight to the leader of their partition. A forwarded response names the leader, and a health
// check finds it in the background. Until then, and after any doubt, calls take the usual route. The rule is described
// in docs/internals/client-routing.md.
type leaders struct {
	transport *transport
	scheme    string
	trusts    func(url string) bool

	mu         sync.Mutex
	partitions map[string]*hinted
	servers    map[string]*hinted
}

// hinted is what is known about a server that a hint has named.
type hinted struct {
	id, address string
	hintCount   int
	found       *leader
	// isLost is true from a failed search or call until the server is found again.
	isLost        bool
	heard, seekAt time.Time
	delays        backoff
	// seeking is closed when the search in progress ends.
	seeking chan struct{}
}

// leader is a server, with the URL at which it has proved to be reachable.
type leader struct {
	id, url string
	server  *hinted
}

func newLeaders(t *transport) *leaders {
	l := &leaders{
		transport: t, scheme: "http://", trusts: t.client.trusts,
		partitions: map[string]*hinted{}, servers: map[string]*hinted{},
	}
	isOpen := t.client.token == nil
	for _, url := range t.urls {
		isOpen = isOpen && openPattern.MatchString(url)
		if strings.HasPrefix(url, "https:") {
			l.scheme = "https://"
		}
	}
	if l.trusts == nil {
		l.trusts = func(string) bool { return isOpen }
	}
	return l
}

// find returns nil if the call takes the usual route. A partition of a partitioned topic waits for the first search.
func (l *leaders) find(ctx context.Context, partition string) *leader {
	l.mu.Lock()
	defer l.mu.Unlock()
	server := l.partitions[partition]
	if server == nil {
		return nil
	}
	if time.Since(server.heard) > unusedTime {
		server.found = nil
	}
	if server.found == nil && !server.isLost && strings.Contains(partition, "~") {
		l.await(ctx, l.seek(server))
	}
	return server.found
}

// await releases the lock while it waits.
func (l *leaders) await(ctx context.Context, done chan struct{}) {
	l.mu.Unlock()
	defer l.mu.Lock()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// answered notes a response from url. direct is nil on the usual route.
func (l *leaders) answered(partition string, direct *leader, url string, header *connect.Header) {
	if partition == "" || l.transport.client.isIndirect {
		return
	}
	hint := hintPattern.FindStringSubmatch(header.Get(forwardedToHeader))
	l.mu.Lock()
	defer l.mu.Unlock()
	if direct != nil {
		direct.server.heard, direct.server.delays = time.Now(), backoff{}
	}
	if hint == nil {
		if direct == nil {
			delete(l.partitions, partition)
		}
		return
	}
	server := l.servers[hint[1]]
	if server == nil {
		server = &hinted{id: hint[1]}
		putBounded(l.servers, server.id, server, hintedServersMax)
	}
	putBounded(l.partitions, partition, server, hintedPartitionsMax)
	server.address = hint[2]
	server.hintCount++
	if server.found == nil && server.hintCount >= hintsMin && time.Until(server.seekAt) <= 0 {
		l.seek(server)
	}
}

// failed notes an error of a direct call, and reports whether to repeat the call at once on the usual route.
func (l *leaders) failed(direct *leader, err *Error) bool {
	isOfServer := err.Reason == "" || err.Reason.endsDirectCalls()
	l.mu.Lock()
	defer l.mu.Unlock()
	if direct.server.found == direct && (isOfServer || err.Reason.endsDirectCallsLate()) {
		direct.server.lose()
	}
	return isOfServer && !err.MayBeDone
}

func (s *hinted) lose() {
	s.found, s.isLost = nil, true
	s.seekAt = time.Now().Add(s.delays.within(time.Second, time.Minute))
}

// seek starts a search unless one is in progress. The lock must be held.
func (l *leaders) seek(server *hinted) chan struct{} {
	if server.seeking != nil {
		return server.seeking
	}
	server.seeking = make(chan struct{})
	advertised := l.scheme + server.address
	l.transport.client.tasks.start(func() {
		urls := l.transport.urls
		if !slices.Contains(urls, advertised) && l.trusts(advertised) {
			urls = append(slices.Clone(urls), advertised)
		}
		url := l.probe(server.id, urls)
		l.mu.Lock()
		defer l.mu.Unlock()
		close(server.seeking)
		server.seeking = nil
		if url == "" {
			server.lose()
		} else {
			server.found, server.isLost, server.heard = &leader{server.id, url, server}, false, time.Now()
		}
	})
	return server.seeking
}

// probe returns the first of the URLs at which the server responds in time, or "".
func (l *leaders) probe(id string, urls []string) string {
	ctx, cancel := context.WithTimeout(l.transport.client.life, probeTime)
	defer cancel()
	found := make(chan string, len(urls)+1)
	var probes sync.WaitGroup
	for _, url := range urls {
		probes.Go(func() {
			if askHealth(ctx, l.transport.calls, url).serverID == id {
				found <- url
				cancel()
			}
		})
	}
	probes.Wait()
	found <- ""
	return <-found
}

// putBounded evicts an arbitrary entry from a full map. Its content can be learned again.
func putBounded[V any](entries map[string]*V, key string, value *V, sizeMax int) {
	if entries[key] == nil && len(entries) >= sizeMax {
		for other := range entries {
			delete(entries, other)
			break
		}
	}
	entries[key] = value
}
