package proglog

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strconv"
	"strings"

	"example.com/proglog/internal/pb"
)

const (
	firstListKeys = 100
	listKeysMax   = 1000
	// One page of every partition has at most this many keys.
	listPagesKeys = 10_240
)

// OmitValues makes [Topic.ListKeys] return its records without their values.
func OmitValues() ReadOption {
	return readOption(func(r *reading) *Error {
		r.omitsValues = true
		return r.accepts("OmitValues", "ListKeys")
	})
}

// Limit makes [Topic.ListKeys] return one page of 1 to 1,000 keys, and set [KeyList.NextPageToken].
func Limit(count int) ReadOption {
	return readOption(func(r *reading) *Error {
		if r.limit = count; count < 1 || count > listKeysMax {
			return invalid("cannot use %d as the limit of a list: expected 1 to %d", count, listKeysMax)
		}
		return r.accepts("Limit", "ListKeys")
	})
}

// WithPageToken makes [Topic.ListKeys] continue a list with the same prefix and partition, as of the same cursor. An
// empty token begins a new list.
func WithPageToken(token string) ReadOption {
	return readOption(func(r *reading) *Error {
		if r.place = parsePageToken(token); r.place == nil && token != "" {
			return invalid("cannot use %.40q as a page token: expected the whole NextPageToken of a list", token)
		}
		return r.accepts("WithPageToken", "ListKeys")
	})
}

// listPlace is where a list continues. Its text is the same in all client libraries, with numbers in base 36:
//
//	BEFORE - BEFORE - ... . CURSOR
type listPlace struct {
	cursor *cursor
	// befores has the before_offset of each partition, or 0 if that has no more keys.
	befores []uint64
}

func (p *listPlace) isAtEnd() bool { return slices.Max(p.befores) == 0 }

// parsePageToken returns nil if text is not a page token.
func parsePageToken(text string) *listPlace {
	numbers, rest, _ := strings.Cut(text, ".")
	p, parts := &listPlace{cursor: parseCursor(rest)}, strings.Split(numbers, "-")
	if p.cursor == nil || len(parts) != len(p.cursor.positions) {
		return nil
	}
	for at, part := range parts {
		before, _, count := parsePair(part)
		if end := p.cursor.positions[at]; count != 1 || !end.isSet || before > end.offset {
			return nil
		}
		p.befores = append(p.befores, before)
	}
	if p.isAtEnd() {
		return nil
	}
	return p
}

// String is empty at the end of the list.
func (p *listPlace) String() string {
	if p.isAtEnd() {
		return ""
	}
	parts := make([]string, len(p.befores))
	for at, before := range p.befores {
		parts[at] = strconv.FormatUint(before, 36)
	}
	return strings.Join(parts, "-") + "." + p.cursor.String()
}

// KeyList is the result of [Topic.ListKeys]. It holds no resources, and is not safe for concurrent use.
type KeyList struct {
	// Cursor is the position of the list. A read with [AfterCursor] returns exactly the later changes. It fails with
	// [ReasonDeletionsMissed] when retention removes one of the keys. List them again in that case.
	Cursor string
	// NextPageToken is set if keys follow those of [Limit]. It is URL-safe, and any client can pass it to [WithPageToken].
	NextPageToken string

	client *Client
	// next returns nil at the end.
	next func(context.Context) (*StoredRecord, *Error)
}

// ListKeys lists the latest record of each key that is not deleted, most recent first, as of the time of the call. It
// takes [WithKeyPrefix], [OmitValues], [Limit] and [WithPageToken]. In a topic that is partitioned by client, a key
// appears once for each partition that has it.
func (t *Topic) ListKeys(ctx context.Context, options ...ReadOption) (*KeyList, error) {
	r, err := t.newReading("ListKeys", options)
	if err != nil {
		return nil, err
	}
	ctx, done := until(ctx, t.client.life)
	defer done()
	for {
		list, err := r.list(ctx)
		if err == nil {
			return list, nil
		} else if !hasGrown(err) {
			return nil, err.withOutcome(false)
		}
	}
}

// Records returns the records that have not been taken yet, and fetches further pages as it needs them. An error is the
// last element, and has a nil record. It has [ReasonOffsetOutOfRange] if compaction has passed the list, which must then
// be started again.
func (l *KeyList) Records(ctx context.Context) iter.Seq2[*StoredRecord, error] {
	return func(yield func(*StoredRecord, error) bool) {
		ctx, done := until(ctx, l.client.life)
		defer done()
		for ctx.Err() == nil {
			record, err := l.next(ctx)
			if err != nil {
				yield(nil, err.withOutcome(false))
			}
			if record == nil || !yield(record, nil) {
				return
			}
		}
		yield(nil, contextError(ctx, false))
	}
}

func (r *reading) list(ctx context.Context) (*KeyList, *Error) {
	begin := r.beginList
	if r.place != nil {
		begin = r.resumeList
	}
	c, all, err := begin(ctx)
	if err != nil {
		return nil, err
	}
	var descents []*descent
	for _, pages := range all {
		descents = append(descents, &pages.descent)
	}
	merged := mergeNewestFirst(r.name, descents)
	list := &KeyList{Cursor: c.String(), client: r.client, next: merged.next}
	if r.limit == 0 {
		return list, nil
	}
	var records []*StoredRecord
	for len(records) < r.limit {
		record, err := merged.next(ctx)
		if err != nil {
			return nil, err
		} else if record == nil {
			break
		}
		records = append(records, record)
	}
	if err := merged.fill(ctx); err != nil {
		return nil, err
	}
	place := &listPlace{cursor: c}
	for _, pages := range all {
		place.befores = append(place.befores, pages.before())
	}
	list.NextPageToken = place.String()
	list.next = func(context.Context) (record *StoredRecord, _ *Error) {
		if len(records) > 0 {
			record, records = records[0], records[1:]
		}
		return record, nil
	}
	return list, nil
}

// resumeList fetches the next page of every partition that has one.
func (r *reading) resumeList(ctx context.Context) (*cursor, []*keyPages, *Error) {
	c, befores := r.place.cursor, r.place.befores
	all := make([]*keyPages, len(befores))
	resume := func(ctx context.Context, name string, at int) *Error {
		p := r.newKeyPages(&retrier{client: r.client}, name, c.topicID, len(all))
		p.request.ReadOffset, p.request.BeforeOffset = c.positions[at].offset, befores[at]
		all[at], p.partition, p.hasMore = p, at, befores[at] > 0
		return p.fill(ctx)
	}
	if len(all) == 1 {
		return c, all, r.inChosenPartition(func(name string) *Error { return resume(ctx, name, 0) })
	} else if r.partition != anyPartition {
		return nil, nil, invalid("cannot use the page token of all partitions for one of them")
	}
	return c, all, inParallel(ctx, len(all), func(ctx context.Context, at int) *Error {
		if err := resume(ctx, partitionName(r.name, at), at); err != nil {
			return err.inPartition(r.name, at)
		}
		return nil
	})
}

// beginList fetches the first page of every partition.
func (r *reading) beginList(ctx context.Context) (*cursor, []*keyPages, *Error) {
	var only *keyPages
	err := r.inChosenPartition(func(name string) *Error {
		only = r.newKeyPages(r.client.retrier(false), name, 0, 1)
		return only.fetch(ctx)
	})
	all, topicID := []*keyPages{only}, only.request.TopicId
	if l := layoutOf(err); l != nil {
		all, topicID = make([]*keyPages, l.count), l.topicID
		err = inParallel(ctx, l.count, func(ctx context.Context, at int) *Error {
			all[at] = r.newKeyPages(&retrier{client: r.client}, partitionName(r.name, at), l.topicID, l.count)
			if err := all[at].fetch(ctx); err != nil {
				return err.inPartition(r.name, at)
			}
			return nil
		})
	}
	if err != nil {
		return nil, nil, err
	}
	c := &cursor{topicID: topicID}
	for slot, pages := range all {
		c.positions = append(c.positions, position{slot, true, pages.readOffset, pages.cleanOffset})
	}
	return c, all, nil
}

// keyPages fetches the list of one partition.
type keyPages struct {
	descent
	request                 *pb.ListKeysRequest
	readOffset, cleanOffset uint64
	// befores are those of the last response.
	befores []uint64
}

// before returns where another request finds the next record that is waiting, or 0 if none is.
func (p *keyPages) before() uint64 {
	if len(p.records) == 0 {
		return 0
	}
	return p.befores[len(p.befores)-len(p.records)]
}

func (r *reading) newKeyPages(retrier *retrier, name string, topicID uint64, partitionCount int) *keyPages {
	keysMax := int32(min(listKeysMax, listPagesKeys/partitionCount))
	request := &pb.ListKeysRequest{
		Topic: name, TopicId: topicID, KeyPrefix: r.key, OmitValues: r.omitsValues, PageSize: min(firstListKeys, keysMax),
	}
	if r.limit > 0 {
		request.PageSize = min(int32(r.limit)+1, keysMax)
	}
	p := &keyPages{request: request}
	p.fetch = func(ctx context.Context) *Error {
		var response pb.ListKeysResponse
		c := &call{method: "LogService/ListKeys", leaderOf: request.Topic, request: request, response: &response}
		switch err := retrier.do(ctx, c); {
		case hasGrown(err) && (request.PageToken != "" || request.BeforeOffset > 0) && request.Topic == r.name:
			// The topic has become the first of several partitions.
			request.Topic = partitionName(r.name, 0)
			return nil
		case hasGrown(err) && request.BeforeOffset > 0:
			// The first request of a resumed list has the ID that the topic had.
			request.TopicId = layoutOf(err).topicID
			return nil
		case err != nil:
			return err
		}
		p.befores, request.ReadOffset, request.BeforeOffset = response.BeforeOffsets, 0, 0
		p.partition, p.readOffset = int(response.GetPartition()), response.ReadOffset
		p.cleanOffset = cmp.Or(p.cleanOffset, response.CleanOffset)
		p.records, p.hasMore = response.Records, response.NextPageToken != ""
		request.TopicId, request.PageToken, request.PageSize = response.TopicId, response.NextPageToken, keysMax
		return nil
	}
	return p
}
