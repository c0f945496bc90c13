package proglog

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"google.golang.org/protobuf/proto"

	"example.com/proglog/internal/pb"
)

const (
	// answerTime is the longest wait for a response, besides a long poll and the transfer on a slow connection.
	answerTime       = 10 * time.Second
	slowBytesPerMs   = 32
	dialTime         = 5 * time.Second
	pingTime         = 5 * time.Second
	responseBytesMax = 128 << 20
	// startTime is how long a worker or a tail that has never had a response retries timeouts.
	startTime = time.Minute

	badToken = "cannot use the token: it must be one line of ASCII characters without spaces"
)

// call describes a unary RPC.
type call struct {
	// method is a name such as "LogService/Produce".
	method string
	// leaderOf names the partition whose leader serves the call. It is empty if any server does.
	leaderOf          string
	request, response proto.Message
	// wait is how long the server may wait for records.
	wait time.Duration
	// end, if set, is the time at which the caller gives up.
	end time.Time
	// isUnsafe is true if the call must not be repeated after an unknown outcome.
	isUnsafe bool
	// token, if set, replaces the client's token function.
	token func(context.Context) (string, error)
	// sent is set to the start of the last attempt.
	sent time.Time
}

// transport calls servers by the Connect protocol, and moves on to the next one when a server is unavailable.
type transport struct {
	client  *Client
	urls    []string
	current atomic.Uint32
	// On the connection of the calls, a probe could wait behind megabytes of records.
	calls, probes pools
	health        *health
	cluster       *clusterChoice
	leaders       *leaders
	// isHTTP1 is set once a proxy has responded without HTTP/2, which bidirectional streams need.
	isHTTP1 atomic.Bool
	stubs   sync.Map

	mu sync.Mutex
	// connections is nil once the transport is closed.
	connections map[*connection]struct{}
}

func parseServers(servers string, needsTLS bool) ([]string, *Error) {
	var urls []string
	for text := range strings.SplitSeq(servers, ",") {
		u, err := url.Parse(strings.TrimSpace(text))
		// The text is not quoted, because it may contain a password.
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" ||
			u.User != nil || u.RawQuery != "" || u.ForceQuery || u.Fragment != "" {
			return nil, invalid("cannot use server %d of the list: expected a URL such as http://127.0.0.1:8400",
				len(urls)+1)
		}
		if needsTLS && u.Scheme != "https" {
			return nil, invalid("cannot use %s with a TLS configuration: expected https://", u)
		}
		urls = append(urls, strings.TrimRight(u.String(), "/"))
	}
	return urls, nil
}

func cleanToken(token string) (string, bool) {
	token = strings.TrimSpace(token)
	return token, token != "" && !strings.ContainsFunc(token, func(r rune) bool { return r < '!' || r > '~' })
}

func newTransport(c *Client, urls []string) *transport {
	t := &transport{client: c, urls: urls, connections: map[*connection]struct{}{}}
	t.calls, t.probes = t.newPools(), t.newPools()
	t.health = &health{client: c, urls: urls, probe: t.probe, records: map[string]*healthRecord{}}
	t.cluster = newClusterChoice(t)
	t.leaders = newLeaders(t)
	return t
}

func (t *transport) probe(ctx context.Context, url string) bool {
	return askHealth(ctx, t.probes, url).isUp
}

// pools holds the connections for both schemes.
type pools struct{ plain, secure *http.Transport }

func (p pools) roundTrip(request *http.Request) (*http.Response, error) {
	if request.URL.Scheme == "https" {
		return p.secure.RoundTrip(request)
	}
	return p.plain.RoundTrip(request)
}

func (p pools) closeIdle() {
	p.plain.CloseIdleConnections()
	p.secure.CloseIdleConnections()
}

func (t *transport) newPools() pools {
	newHTTP := func() *http.Transport {
		return &http.Transport{
			DialContext:         t.dial,
			TLSHandshakeTimeout: answerTime,
			IdleConnTimeout:     90 * time.Second,
			DisableCompression:  true,
			Protocols:           new(http.Protocols),
			HTTP2:               &http.HTTP2Config{SendPingTimeout: pingTime, PingTimeout: answerTime},
		}
	}
	p := pools{newHTTP(), newHTTP()}
	p.plain.Protocols.SetUnencryptedHTTP2(true)
	p.secure.Protocols.SetHTTP2(true)
	p.secure.Protocols.SetHTTP1(true)
	p.secure.TLSClientConfig, p.secure.Proxy = t.client.tls.Clone(), http.ProxyFromEnvironment
	return p
}

// connection is tracked because net/http can close only the connections that it considers idle.
type connection struct {
	net.Conn
	owner *transport
}

func (c *connection) Close() error {
	c.owner.mu.Lock()
	delete(c.owner.connections, c)
	c.owner.mu.Unlock()
	return c.Conn.Close()
}

func (t *transport) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, done := until(ctx, t.client.life)
	defer done()
	conn, err := (&net.Dialer{Timeout: dialTime}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.connections == nil {
		return nil, errors.Join(ErrClosed, conn.Close())
	}
	tracked := &connection{conn, t}
	t.connections[tracked] = struct{}{}
	return tracked, nil
}

func (t *transport) close() {
	t.calls.closeIdle()
	t.probes.closeIdle()
	t.mu.Lock()
	defer t.mu.Unlock()
	for tracked := range t.connections {
		tracked.Conn.Close()
	}
	t.connections = nil
}

// Do implements [connecthttp.HTTPClient]. It follows no redirects, so credentials go only where the client sends them.
func (t *transport) Do(request *http.Request) (*http.Response, error) {
	response, err := t.calls.roundTrip(request)
	if err != nil {
		return nil, err
	}
	if response.ProtoMajor < 2 {
		t.isHTTP1.Store(true)
	}
	status, kind := response.StatusCode, response.Header.Get("Content-Type")
	if status == http.StatusOK && strings.HasSuffix(kind, "proto") {
		return response, nil
	}
	defer response.Body.Close()
	if status >= 400 && strings.HasPrefix(kind, "application/json") {
		// Connect would report a body that is cut off as an error that the server has sent.
		body, err := io.ReadAll(io.LimitReader(response.Body, responseBytesMax))
		if err != nil {
			return nil, err
		}
		if json.Valid(body) {
			response.Body = io.NopCloser(bytes.NewReader(body))
			return response, nil
		}
	}
	mayPass := status >= 500 || status == http.StatusTooManyRequests
	return nil, &Error{
		Code: "unavailable", Retryable: mayPass, MayBeDone: mayPass,
		Message: fmt.Sprintf("cannot call %s: the response (HTTP %d) is not from a proglog server",
			request.URL.Host, status),
		Metadata: map[string]string{"httpStatus": strconv.Itoa(status)},
	}
}

// frame is an encoded message. With it, a request is encoded once for all attempts.
type frame []byte

type frameCodec struct{}

func (frameCodec) Name() string { return "proto" }

func (frameCodec) MarshalWrite(_ context.Context, to io.Writer, message any) error {
	_, err := to.Write(message.(frame))
	return err
}

func (frameCodec) UnmarshalRead(_ context.Context, from io.Reader, message any) error {
	var body bytes.Buffer
	_, err := io.Copy(&body, from)
	*message.(*frame) = body.Bytes()
	return err
}

func (t *transport) stub(server string) *connect.Client {
	known, ok := t.stubs.Load(server)
	if !ok {
		known = connect.NewClient(connecthttp.NewTransport(t, server, connecthttp.WithCodecs(frameCodec{}),
			connecthttp.WithCompressors(), connecthttp.WithReadMaxBytes(responseBytesMax)))
		t.stubs.Store(server, known)
	}
	return known.(*connect.Client)
}

func (c *call) spec(kind connect.StreamType) connect.Spec {
	return connect.Spec{StreamType: kind, Procedure: "/proglog.v1." + c.method}
}

// exchange sends requests. Its context has their header, and receives that of the response.
type exchange func(ctx context.Context, stub *connect.Client) error

// sentError returns the error that a response contains, if err is one. ctx is that of the exchange.
// [connect.Error.IsRemote] is no help, because it is also true for a failed connection.
func sentError(ctx context.Context, err error) (*connect.Error, bool) {
	wire, ok := errors.AsType[*connect.Error](err)
	if !ok || wire.Unwrap() != nil {
		return nil, false
	}
	info, _ := connecthttp.ClientInfoForContext(ctx)
	return wire, len(wire.Details()) > 0 || info.ResponseStatus() >= 400
}

// attempt makes one call or stream: at the leader if it is known, and otherwise at the current server.
func (t *transport) attempt(ctx context.Context, c *call, size int, send exchange) *Error {
	if leader := t.leaders.find(ctx, c.leaderOf); leader != nil {
		header, err := t.attemptAt(ctx, leader.url, leader.id, c, size, send)
		if err == nil {
			t.leaders.answered(c.leaderOf, leader, leader.url, header)
			return nil
		}
		if ctx.Err() != nil || !t.leaders.failed(leader, err) {
			return err
		}
	}
	current := t.current.Load()
	server := t.urls[current]
	header, err := t.attemptAt(ctx, server, "", c, size, send)
	if err == nil {
		t.leaders.answered(c.leaderOf, nil, server, header)
	} else if err.isUnavailable() && ctx.Err() != context.Canceled {
		t.current.CompareAndSwap(current, (current+1)%uint32(len(t.urls)))
	}
	return err
}

// attemptAt calls one server, and keeps its health record.
func (t *transport) attemptAt(
	ctx context.Context, server, id string, c *call, size int, send exchange,
) (*connect.Header, *Error) {
	watched, stop := t.health.watch(ctx, server, c)
	defer stop()
	header, err := t.exchangeWith(ctx, watched, server, id, c, size, send)
	if err == nil {
		t.health.heard(server)
		t.cluster.hasResponse.Store(true)
	} else if err.isUnavailable() {
		t.health.failed(err)
		t.cluster.failed(server, err)
	}
	return header, err
}

// exchangeWith sends the requests. watched is ctx, or a child that also ends when the server fails a health check.
func (t *transport) exchangeWith(
	ctx, watched context.Context, server, id string, c *call, size int, send exchange,
) (*connect.Header, *Error) {
	if ctx.Err() != nil {
		return nil, contextError(ctx, false)
	}
	if watched.Err() != nil {
		return nil, unhealthy(watched, server, false)
	}
	end := time.Now().Add(answerTime + c.wait + time.Duration(size/slowBytesPerMs)*time.Millisecond)
	if !c.end.IsZero() && c.end.Before(end) {
		end = c.end
	}
	limited, cancel := context.WithDeadline(watched, end)
	defer cancel()
	clusterID, fault := t.cluster.check(limited, server)
	if fault != "" && ctx.Err() == nil {
		return nil, &Error{Code: "unavailable", Message: "cannot call " + server + ": " + fault, Retryable: true}
	}
	// A token function that makes Connect calls of its own must not get this context.
	sending, info := connect.NewClientContext(limited)
	header := info.RequestHeader()
	if clusterID != "" {
		header.Set(clusterIDHeader, clusterID)
	}
	header.Set(serverIDHeader, cmp.Or(id, "*")+minVersion)
	getToken := c.token
	if getToken == nil {
		getToken = t.client.token
	}
	var usedToken string
	// After a timeout during the survey, the call fails below without being sent.
	if getToken != nil && limited.Err() == nil {
		token, err := getToken(limited)
		usedToken = token
		if err != nil && ctx.Err() != nil {
			return nil, contextError(ctx, false)
		}
		if watched.Err() != nil && ctx.Err() == nil {
			return nil, unhealthy(watched, server, false)
		}
		if err != nil {
			return nil, &Error{Code: "unauthenticated", Message: "cannot get a token: " + err.Error(), cause: err}
		}
		token, isValid := cleanToken(token)
		if !isValid {
			return nil, &Error{Code: "unauthenticated", Message: badToken}
		}
		header.Set("Authorization", "Bearer "+token)
	}
	// Nothing was sent if the call got no connection.
	var isConnected atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { isConnected.Store(true) }}
	c.sent = time.Now()
	err := send(httptrace.WithClientTrace(sending, trace), t.stub(server))
	if err == nil {
		return info.ResponseHeader(), nil
	}
	if own, ok := errors.AsType[*Error](err); ok {
		return nil, own
	}
	if wire, ok := sentError(sending, err); ok {
		failure := serverError(wire)
		// A token may expire during a long poll, when the token function already has its successor.
		if failure.Reason == ReasonCredentialsExpired && getToken != nil {
			token, err := getToken(limited)
			failure.Retryable = failure.Retryable || err == nil && token != usedToken
		}
		// The server learns the caller's deadline, and may notice it first.
		deadline, hasDeadline := ctx.Deadline()
		isAtDeadline := hasDeadline && time.Until(deadline) < 10*time.Millisecond
		if isAtDeadline && failure.Code == "deadline_exceeded" {
			failure.cause = context.DeadlineExceeded
		}
		return nil, failure
	}
	if ctx.Err() != nil {
		return nil, contextError(ctx, isConnected.Load())
	}
	failure := &Error{Code: "unavailable", Retryable: true, MayBeDone: isConnected.Load()}
	wire, isConnectError := errors.AsType[*connect.Error](err)
	switch {
	case watched.Err() != nil:
		return nil, unhealthy(watched, server, isConnected.Load())
	case limited.Err() != nil:
		failure.Code, err = "deadline_exceeded", errors.New("the request timed out")
	case isConnectError && wire.Unwrap() != nil:
		err = wire.Unwrap()
	}
	failure.Message, failure.cause = fmt.Sprintf("cannot call %s: %v", server, err), err
	return nil, failure
}

func unhealthy(watched context.Context, server string, mayBeDone bool) *Error {
	message := fmt.Sprintf("cannot call %s: %v", server, context.Cause(watched))
	return &Error{Code: "unavailable", Message: message, Retryable: true, MayBeDone: mayBeDone}
}

// inTurn makes a unary call at up to count servers, for as long as another server may help.
func (t *transport) inTurn(ctx context.Context, c *call, count int) *Error {
	body, err := proto.Marshal(c.request)
	if err != nil {
		return invalid("cannot encode the request: %v", err)
	}
	send := func(ctx context.Context, stub *connect.Client) error {
		var response frame
		if err := stub.CallUnary(ctx, c.spec(connect.StreamTypeUnary), frame(body), &response); err != nil {
			return err
		}
		return proto.Unmarshal(response, c.response)
	}
	// An error that a server has sent explains more than a failed connection.
	var told *Error
	mayBeDone := false
	for left := count; ; left-- {
		err := t.attempt(ctx, c, len(body), send)
		if err == nil {
			return nil
		}
		mayBeDone = mayBeDone || err.MayBeDone
		// A repetition without the token would lose the counts.
		if request, ok := c.request.(*pb.DeleteKeysRequest); ok && err.Metadata["resumeToken"] != "" {
			request.ResumeToken = err.Metadata["resumeToken"]
			return err.withOutcome(mayBeDone)
		}
		if told == nil || err.Reason != "" || !err.isUnavailable() || ctx.Err() != nil {
			told = err
		}
		isLate := ctx.Err() != nil || !c.end.IsZero() && time.Until(c.end) <= 0
		if left == 1 || isLate || !err.isUnavailable() || c.isUnsafe && mayBeDone {
			return told.withOutcome(mayBeDone)
		}
	}
}

// once makes a call at one server. If that is unavailable, the next call goes to another one.
func (t *transport) once(ctx context.Context, c *call) *Error { return t.inTurn(ctx, c, 1) }

// retrier repeats the calls of one operation with backoff.
type retrier struct {
	client *Client
	// isPatient retries without limit. Otherwise each call is retried for the client's timeout.
	isPatient bool
	// spent is the part of that timeout which the next call has already used.
	spent time.Duration
	// isStarting is true while it is a final error that no server responds. The first response to any call ends that.
	isStarting atomic.Bool
}

// A call that fails for less than this, as during an election, is no outage.
const lastingTime = 3 * time.Second

// A server at its connection limit says so, or resets new connections. net/http reports some of these only as text.
var atConnectionLimit = regexp.MustCompile("ENHANCE_YOUR_CALM|connection reset|broken pipe")

func (c *Client) retrier(isPatient bool) *retrier {
	r := &retrier{client: c, isPatient: isPatient}
	r.isStarting.Store(!c.waitForServer)
	return r
}

func (r *retrier) do(ctx context.Context, c *call) *Error {
	t := r.client.transport
	start := time.Now()
	if !r.isPatient {
		c.end, r.spent = start.Add(r.client.timeout-r.spent), 0
	}
	var delays backoff
	var reported *Error
	var failedAt time.Time
	mayBeDone, isOutage := false, false
	for isFirst := true; ; isFirst = false {
		err := t.inTurn(ctx, c, len(t.urls))
		if err == nil || err.Reason != "" || r.isPatient && atConnectionLimit.MatchString(err.Message) {
			r.isStarting.Store(false)
		}
		if err == nil {
			if isOutage {
				r.client.endOutage(c.method, time.Since(failedAt))
			}
			return nil
		}
		if isFirst {
			failedAt = time.Now()
		}
		mayBeDone = mayBeDone || err.MayBeDone
		reported = err.after(reported)
		mayBeFailover := r.isPatient && err.Code == "deadline_exceeded" && time.Since(start) < startTime
		// An idle connection may be closed just when a call begins.
		expectsServer := !r.isStarting.Load() || mayBeFailover || isFirst && err.MayBeDone
		// DeleteKeys continues these with a new timeout.
		isPending := err.Reason == ReasonDeletionPending || err.Reason == ReasonErasurePending
		mayRetry := err.Retryable && expectsServer && !(c.isUnsafe && mayBeDone) && !isPending
		delay := delays.next()
		if !mayRetry || !r.isPatient && time.Until(c.end) < delay {
			return reported.withOutcome(mayBeDone)
		}
		isStale := err.Reason == ReasonNoQuorum || err.Reason == ReasonAccessUnknown
		isLasting := isStale && !isFirst || time.Since(failedAt) >= min(lastingTime, r.client.timeout)
		if r.isPatient && ctx.Err() == nil && isLasting {
			isOutage = true
			r.client.warnOfOutage(c.method, err)
			// Without a wait, the response shows the end of the outage at once.
			switch request := c.request.(type) {
			case *pb.ReceiveRequest:
				request.Wait = nil
			case *pb.FindReadyPartitionsRequest:
				request.Wait = nil
			}
		}
		if !sleep(ctx, delay) {
			return contextError(ctx, mayBeDone)
		}
	}
}

// warnOfOutage logs the error of a call that is retried without limit, at most once a minute for the whole client.
func (c *Client) warnOfOutage(method string, err *Error) {
	c.mu.Lock()
	isDue := time.Since(c.warnedAt) > time.Minute
	if isDue {
		c.warnedAt = time.Now()
	}
	c.mu.Unlock()
	if isDue {
		c.logger.Warn("proglog: a call keeps failing, and is being retried", "method", method, "error", err)
	}
}

// endOutage logs the success of a call, once for all calls that a reported outage has affected.
func (c *Client) endOutage(method string, length time.Duration) {
	c.mu.Lock()
	wasReported := !c.warnedAt.IsZero()
	c.warnedAt = time.Time{}
	c.mu.Unlock()
	if wasReported {
		c.logger.Warn("proglog: the outage has ended", "method", method, "after", length.Round(time.Second))
	}
}

// backoff yields delays that double from 100 ms to 2 s, with 25 % jitter.
type backoff struct{ nominal time.Duration }

func (b *backoff) next() time.Duration { return b.within(100*time.Millisecond, 2*time.Second) }

func (b *backoff) within(shortest, longest time.Duration) time.Duration {
	b.nominal = min(max(2*b.nominal, shortest), longest)
	return b.nominal*3/4 + rand.N(b.nominal/2)
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, delay time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(delay):
	}
	return ctx.Err() == nil
}
