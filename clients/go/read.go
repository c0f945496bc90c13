package proglog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"example.com/proglog/internal/pb"
)

// Position is where a read or a consumer group starts. The zero value is the oldest retained record.
type Position struct {
	offset, last *uint64
	timeUs       *int64
	cursor       *cursor
	err          *Error
}

// FromStart starts at the oldest retained record.
func FromStart() Position { return Position{} }

// FromEnd starts after the newest record.
func FromEnd() Position { return FromLast(0) }

// FromLast starts at the last count records. In a read, it counts the records of all partitions together.
func FromLast(count int) Position {
	if count < 0 || int64(count) >= numberLimit {
		return Position{err: invalid("cannot start at the last %d records", count)}
	}
	return Position{last: new(uint64(count))}
}

// FromOffset starts at an offset. A partitioned topic needs [Topic.Partition] for it, or a key that determines one.
func FromOffset(offset int64) Position {
	if offset < 0 || offset >= numberLimit {
		return Position{err: invalid("cannot start at offset %d", offset)}
	}
	return Position{offset: new(uint64(offset))}
}

// FromTime starts at the first record that was appended at or after t.
func FromTime(t time.Time) Position {
	if !isValidTime(t) {
		return Position{err: invalid("the start time must be between the years 1970 and 2255")}
	}
	return Position{timeUs: new(t.UnixMicro())}
}

// AfterCursor resumes a read after the record that has this [StoredRecord.Cursor]. If the topic has been deleted and
// created again, the read fails with [ReasonTopicReplaced].
func AfterCursor(text string) Position {
	c := parseCursor(text)
	if c == nil {
		return Position{err: invalid("cannot use %.40q as a cursor: expected the whole cursor of a record", text)}
	}
	return Position{cursor: c}
}

// ReadOption configures [Topic.Read], [Topic.ReadBatches], [Topic.ReadPage], [Topic.ListKeys] or [Topic.DeleteKeys].
// Each of them names the options that it takes.
type ReadOption interface{ configureRead(*reading) *Error }

func (p Position) configureRead(r *reading) *Error {
	r.from = p
	return cmp.Or(p.err, r.accepts("a Position", "Read", "ReadBatches"))
}

type readOption func(*reading) *Error

func (o readOption) configureRead(r *reading) *Error { return o(r) }

// WithKey selects only the records with this key, which has 1 to 1,024 bytes.
func WithKey(key []byte) ReadOption {
	key = bytes.Clone(key)
	return readOption(func(r *reading) *Error {
		return cmp.Or(r.accepts("WithKey", "Read", "ReadBatches", "ReadPage", "DeleteKeys"), r.selectKeys(key, false))
	})
}

// WithKeyPrefix selects the keys that begin with a prefix of 1 to 1,024 bytes.
func WithKeyPrefix(prefix []byte) ReadOption {
	prefix = bytes.Clone(prefix)
	return readOption(func(r *reading) *Error { return r.selectKeys(prefix, true) })
}

// OnCaughtUp makes [Topic.Read] call f once, when the loop has processed all records that existed as the read began.
// It runs in the loop's goroutine, between two records, and also if there were none.
func OnCaughtUp(f func()) ReadOption {
	return readOption(func(r *reading) *Error {
		if f == nil {
			return invalid("OnCaughtUp needs a function")
		}
		r.onCaughtUp, r.firstEnds = f, map[int]uint64{}
		return r.accepts("OnCaughtUp", "Read")
	})
}

// Follow keeps waiting for new records, and retries lost connections without limit.
func Follow() ReadOption {
	return readOption(func(r *reading) *Error {
		r.follows = true
		return r.accepts("Follow", "Read", "ReadBatches")
	})
}

// UntilTime ends a read before the first record that was appended at or after t. It cannot be combined with [Follow].
func UntilTime(t time.Time) ReadOption { return endingAt("UntilTime", FromTime(t)) }

// UntilOffset ends a read before an offset. A partitioned topic needs [Topic.Partition] for it, or a key that
// determines one. It cannot be combined with [Follow].
func UntilOffset(offset int64) ReadOption { return endingAt("UntilOffset", FromOffset(offset)) }

func endingAt(option string, p Position) ReadOption {
	return readOption(func(r *reading) *Error {
		if p.err != nil {
			return invalid("%s needs an offset of 0 or more, or a time between the years 1970 and 2255", option)
		}
		r.end = &p
		return r.accepts(option, "Read", "ReadBatches")
	})
}

// isReachedBy reports whether a record is at or after an offset or a time.
func (p *Position) isReachedBy(record *pb.ConsumedRecord) bool {
	return p.offset != nil && record.Offset >= *p.offset || p.timeUs != nil && record.AppendTimeUnixUs >= *p.timeUs
}

// Read returns the records of the topic in order, from the oldest one unless a [Position] is given. It stops where the
// topic ended when the read began, unless it has [Follow]. After a lost connection, it resumes without a gap or a
// repeat. The partitions of a topic are merged by append time, and the records of a key stay in order.
// It also takes [WithKey] or [WithKeyPrefix], [UntilTime] or [UntilOffset], and [OnCaughtUp].
//
// An error is the last element, and has a nil record. A read with Follow ends without an error when the client is
// closed, and with the error of ctx when that ends.
func (t *Topic) Read(ctx context.Context, options ...ReadOption) iter.Seq2[*StoredRecord, error] {
	return func(yield func(*StoredRecord, error) bool) {
		r, err := t.newReading("Read", options)
		if err == nil {
			err = r.runWhileOpen(ctx, func(record *StoredRecord) bool { return yield(record, nil) })
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// runWhileOpen ends the read when the client is closed. That is no error for a read that has begun to follow.
func (r *reading) runWhileOpen(ctx context.Context, yield func(*StoredRecord) bool) *Error {
	// A handler may still read while the client waits for it to return.
	lifetime := r.client.life
	if r.follows {
		lifetime = r.client.stopping
	}
	if lifetime.Err() != nil {
		return closedError()
	}
	ctx, done := until(ctx, lifetime)
	defer done()
	if err := r.run(ctx, yield); err != nil && !(r.follows && errors.Is(err, ErrClosed)) {
		return err.withOutcome(false)
	}
	return nil
}

// reading is the state of one read.
type reading struct {
	*Topic
	// method is the name of the method that was called.
	method                         string
	from                           Position
	key                            []byte
	isPrefix, follows, omitsValues bool
	feeds                          []*feed
	mark                           cursorMark

	// end is nil unless the read ends at an offset or a time.
	end *Position
	// isByClient is true if a key may have records in several partitions.
	isByClient bool
	// hasGrown is true once the read has continued in a topic with more partitions.
	hasGrown bool
	// onPause is called before the read waits, and returns false to stop it. isSettled is true if no page is expected soon.
	onPause func(isSettled bool) bool

	// These are for ListKeys.
	limit      int
	order      pb.KeyOrder
	startAfter []byte
	pageToken  string

	// erases is for DeleteKeys.
	erases bool

	// onCaughtUp is nil once it has been called.
	onCaughtUp func()
	// firstEnds has the first high watermark of each partition.
	firstEnds map[int]uint64
}

func (t *Topic) newReading(method string, options []ReadOption) (*reading, *Error) {
	r, err := &reading{Topic: t, method: method}, t.err
	for _, option := range options {
		if option == nil {
			err = invalid("an option is nil")
		} else {
			err = cmp.Or(err, option.configureRead(r))
		}
	}
	if r.follows && r.end != nil {
		err = cmp.Or(err, invalid("cannot use Follow together with UntilTime or UntilOffset"))
	}
	return r, err
}

// accepts returns an error unless the option is given to one of its methods.
func (r *reading) accepts(option string, methods ...string) *Error {
	if !slices.Contains(methods, r.method) {
		return invalid("%s does not take %s", r.method, option)
	}
	return nil
}

func (r *reading) selectKeys(key []byte, isPrefix bool) *Error {
	switch {
	case r.key != nil && r.isPrefix != isPrefix:
		return invalid("cannot use WithKey together with WithKeyPrefix")
	case isPrefix && (len(key) == 0 || len(key) > keyBytesMax):
		return invalid("a key prefix must have 1 to %d bytes, not %d", keyBytesMax, len(key))
	}
	r.key, r.isPrefix = key, isPrefix
	return checkKeys(key)
}

// run reads the topic, and continues with new feeds whenever the topic has grown.
func (r *reading) run(ctx context.Context, yield func(*StoredRecord) bool) *Error {
	for {
		err := r.start(ctx)
		if c := r.from.cursor; hasGrown(err) && layoutOf(err).isByKey && c != nil && len(c.positions) == 1 {
			err = cmp.Or(r.checkBeforeSplit(ctx, c), err)
		}
		if err == nil && len(r.feeds) > 1 && r.end != nil && r.end.offset != nil {
			l := &layout{topicID: r.mark.base.topicID, count: len(r.feeds), isByKey: !r.isByClient}
			return l.required(r.name, "read until an offset")
		}
		if err == nil {
			err = r.merge(ctx, yield)
			r.from = Position{cursor: r.mark.cursor()}
		}
		if !hasGrown(err) {
			return err
		}
		if r.from.cursor != nil {
			r.from.cursor = r.from.cursor.extended(layoutOf(err))
		}
		r.feeds, r.mark, r.hasGrown = nil, cursorMark{}, true
	}
}

// checkBeforeSplit asks a child whether a cursor lies before the split. A topic that had one partition shares its first
// ID with partition 0, whose later cursors must not be extended.
func (r *reading) checkBeforeSplit(ctx context.Context, c *cursor) *Error {
	probe := &feed{retrier: r.client.retrier(r.follows), request: r.newRequest(partitionName(r.name, 1), FromStart())}
	probe.request.Cursor, probe.request.MaxRecords = c.String(), 1
	_, err := probe.consume(ctx)
	return err
}

func (r *reading) newRequest(name string, from Position) *pb.ConsumeRequest {
	request := &pb.ConsumeRequest{
		Topic: name, Key: r.key, KeyIsPrefix: r.isPrefix, MaxRecords: pageRecordsMax, MaxBytes: windowBytesMin,
		OnePartition: true,
	}
	switch {
	case from.offset != nil:
		request.Start = &pb.ConsumeRequest_Offset{Offset: *from.offset}
	case from.last != nil:
		request.Start = &pb.ConsumeRequest_LastRecords{LastRecords: *from.last}
	case from.timeUs != nil:
		request.Start = &pb.ConsumeRequest_AppendTimeUnixUs{AppendTimeUnixUs: *from.timeUs}
	}
	// A tail need not know the true end.
	if !r.follows {
		request.Consistency = pb.ReadConsistency_READ_CONSISTENCY_LINEARIZABLE
	}
	return request
}

// resume returns the request that continues one position of a cursor.
func (r *reading) resume(name string, c *cursor, at int) *pb.ConsumeRequest {
	var from Position
	if p := c.positions[at]; p.isSet {
		from.offset = &p.offset
	} else if c.timeUs > 0 {
		from.timeUs = new(int64(c.timeUs))
	}
	request := r.newRequest(name, from)
	request.TopicId, request.CleanOffset = c.topicID, c.positions[at].cleanOffset
	request.IncludeOpenTransactions = c.includesOpen && from.timeUs != nil
	return request
}

// start makes the first request, which tells whether the read covers several partitions, and creates the feeds.
func (r *reading) start(ctx context.Context) *Error {
	c := r.from.cursor
	if c != nil && len(c.positions) > 1 {
		return r.startAtCursor(ctx, c)
	}
	f := &feed{retrier: r.client.retrier(r.follows), shareBytes: pagesBytes, isAlone: true}
	err := r.inChosenPartition(func(name string) (err *Error) {
		if f.request = r.newRequest(name, r.from); c != nil {
			f.request = r.resume(name, c, 0)
		}
		f.first, err = f.consume(ctx)
		return err
	})
	if err == nil {
		f.partition, f.request.TopicId = int(f.first.GetPartition()), f.first.TopicId
		r.feeds, r.mark.base = []*feed{f}, &cursor{topicID: f.first.TopicId, positions: make([]position, 1)}
		return nil
	}
	layout := layoutOf(err)
	switch {
	case layout == nil || hasGrown(err):
		return err
	case c != nil:
		return r.refuseSingle(c, layout)
	case r.from.offset != nil:
		return layout.required(r.name, "read from an offset")
	}
	r.isByClient = !layout.isByKey
	c = &cursor{topicID: layout.topicID, positions: make([]position, layout.count), includesOpen: r.from.last != nil}
	if r.from.timeUs != nil {
		c.timeUs = uint64(*r.from.timeUs)
	}
	isAtEnd := r.from.last != nil && *r.from.last == 0
	if isAtEnd {
		c.timeUs = uint64(time.Now().UnixMicro())
	}
	r.addFeeds(c, anyPartition)
	if isAtEnd {
		for _, f := range r.feeds {
			f.isCurrent = true
			f.fallback, f.request.Start = proto.CloneOf(f.request), &pb.ConsumeRequest_LastRecords{}
		}
	} else if r.from.last != nil {
		return r.findLast(ctx, int(*r.from.last))
	}
	return nil
}

// startAtCursor makes sure that the cursor covers the partitions of this topic.
func (r *reading) startAtCursor(ctx context.Context, c *cursor) *Error {
	probe := &feed{retrier: r.client.retrier(r.follows), request: r.newRequest(r.name, FromEnd())}
	probe.request.TopicId = c.topicID
	response, err := probe.consume(ctx)
	found, only := layoutOf(err), r.partition
	switch {
	case found != nil && !hasGrown(err):
		if found.topicID != c.topicID || found.count != len(c.positions) {
			return r.replaced()
		}
		r.isByClient = !found.isByKey
	case err != nil:
		return err
	// The key has selected a partition, whose own ID cannot be that of the cursor.
	case response.Partition == nil || int(*response.Partition) >= len(c.positions) || response.TopicId == c.topicID:
		return r.replaced()
	case only == anyPartition:
		only = int(*response.Partition)
	}
	if only >= len(c.positions) {
		return (&layout{count: len(c.positions)}).missing(r.name, only)
	}
	r.addFeeds(c, only)
	return nil
}

// refuseSingle returns the error for the cursor of one partition in a read of several.
func (r *reading) refuseSingle(c *cursor, l *layout) *Error {
	// A lower ID that the server accepts is that of a partition from before a growth.
	if c.topicID == l.topicID || c.topicID > l.topicID+uint64(l.count) {
		return r.replaced()
	}
	return l.required(r.name, "resume the read at the cursor of one partition")
}

func (r *reading) replaced() *Error {
	return refusal(ReasonTopicReplaced, map[string]string{"topic": r.name},
		"cannot resume the read of topic %q: the cursor belongs to another topic, or to an earlier one of this name",
		r.name)
}

func (r *reading) addFeeds(c *cursor, only int) {
	r.mark.base = c
	for partition := range c.positions {
		if only == anyPartition || only == partition {
			r.feeds = append(r.feeds, &feed{
				retrier:   &retrier{client: r.client, isPatient: r.follows},
				request:   r.resume(partitionName(r.name, partition), c, partition),
				partition: partition, slot: partition,
			})
		}
	}
	for _, f := range r.feeds {
		f.shareBytes = pagesBytes / len(r.feeds)
		f.limitPage(windowBytesMin)
	}
}

// searchTime is how long a tail waits for a partition in findLast.
const searchTime = 5 * time.Second

// findLast reads each partition newest first, to find where the last count records of the topic begin. A tail does not
// wait for an unavailable partition, which later starts at the time of the oldest record that was found.
func (r *reading) findLast(ctx context.Context, count int) *Error {
	type found struct {
		timeUs    int64
		partition int
		offset    uint64
	}
	var newest []found
	starts := make([]position, len(r.feeds))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// mu guards newest and failure.
	var mu sync.Mutex
	var failure *Error
	search := func(f *feed) {
		back := &feed{retrier: f.retrier, request: proto.CloneOf(f.request)}
		back.request.Direction = pb.ReadDirection_READ_DIRECTION_NEWEST_FIRST
		back.request.MaxRecords = int32(min(count, pageRecordsMax))
		for isDone := false; !isDone; {
			limited, done := ctx, func() {}
			if r.follows {
				limited, done = context.WithTimeout(ctx, min(searchTime, r.client.timeout))
			}
			page, err := back.consume(limited)
			done()
			if err != nil && err.Retryable && r.follows {
				starts[f.partition].isSet = false
				return
			}
			mu.Lock()
			if err != nil {
				failure = cmp.Or(failure, err.inPartition(r.name, f.partition))
				mu.Unlock()
				cancel()
				return
			}
			if !starts[f.partition].isSet {
				starts[f.partition] = position{f.partition, true, page.HighWatermark, page.CleanOffset}
				f.first = &pb.ConsumeResponse{
					ResumeOffset: page.HighWatermark, HighWatermark: page.HighWatermark,
					CleanOffset: page.CleanOffset, SplitOffset: page.SplitOffset,
				}
				f.end = &f.first.HighWatermark
			}
			for _, record := range page.Records {
				newest = append(newest, found{record.AppendTimeUnixUs, f.partition, record.Offset})
			}
			slices.SortFunc(newest, func(a, b found) int {
				return cmp.Or(cmp.Compare(b.timeUs, a.timeUs), b.partition-a.partition, cmp.Compare(b.offset, a.offset))
			})
			newest = newest[:min(len(newest), count)]
			// Older records of this partition matter only while its oldest one so far is among the newest.
			isDone = page.ResumeOffset == 0 || len(newest) == count && len(page.Records) > 0 &&
				!slices.ContainsFunc(newest[:count-1], func(one found) bool {
					return one.partition == f.partition && one.offset == page.Records[len(page.Records)-1].Offset
				})
			mu.Unlock()
			back.request.Start = &pb.ConsumeRequest_Offset{Offset: page.ResumeOffset}
		}
	}
	var searches sync.WaitGroup
	for _, f := range r.feeds {
		searches.Go(func() { search(f) })
	}
	if searches.Wait(); failure != nil {
		return failure
	}
	if len(newest) == count {
		r.mark.base.timeUs = uint64(newest[count-1].timeUs)
	}
	for _, one := range newest {
		starts[one.partition].offset = min(starts[one.partition].offset, one.offset)
	}
	r.mark.base.positions = starts
	for at, f := range r.feeds {
		resumed := r.resume(f.request.Topic, r.mark.base, at)
		f.request.Start, f.request.IncludeOpenTransactions = resumed.Start, resumed.IncludeOpenTransactions
		f.request.CleanOffset = starts[at].cleanOffset
		if r.follows {
			f.end = nil
		}
		// A partition without any of the records is not asked again.
		if f.end == nil || starts[at].offset < *f.end {
			f.first = nil
		}
	}
	return nil
}
