package proglog

import (
	"cmp"
	"context"

	"example.com/proglog/internal/pb"
)

const pageLimitMax = 1000

// Page is the result of [Topic.ReadPage].
type Page struct {
	// Records are ordered newest first. There are fewer than the limit only on the last page.
	Records []*StoredRecord
	// Older is the cursor to pass to [BeforeCursor] for the next page. It is empty if there is no older record.
	Older string
	// Cursor is where the page began. A read with [AfterCursor] returns exactly the records after the page.
	Cursor string
}

// BeforeCursor makes [Topic.ReadPage] begin at [Page.Older] or any other cursor. With the cursor of a record, that
// record comes first.
func BeforeCursor(text string) ReadOption { return before("BeforeCursor", AfterCursor(text)) }

// BeforeOffset makes [Topic.ReadPage] return the records below an offset. A partitioned topic needs [Topic.Partition]
// for it, or a key that determines one.
func BeforeOffset(offset int64) ReadOption { return before("BeforeOffset", FromOffset(offset)) }

func before(option string, p Position) ReadOption {
	return readOption(func(r *reading) *Error {
		r.from = p
		return cmp.Or(p.err, r.accepts(option, "ReadPage"))
	})
}

// ReadPage returns the last 1 to 1,000 records before a position, newest first. That is the end of the topic, unless
// [BeforeCursor] or [BeforeOffset] is given. It also takes [WithKey] or [WithKeyPrefix].
func (t *Topic) ReadPage(ctx context.Context, limit int, options ...ReadOption) (Page, error) {
	r, err := t.newReading("ReadPage", options)
	if limit < 1 || limit > pageLimitMax {
		err = invalid("cannot use %d as the limit of a page: expected 1 to %d", limit, pageLimitMax)
	}
	if err != nil {
		return Page{}, err
	}
	ctx, done := until(ctx, t.client.life)
	defer done()
	for {
		var page Page
		if err = r.locate(ctx); err == nil {
			page, err = r.readPage(ctx, limit)
		}
		if err == nil {
			return page, nil
		} else if !hasGrown(err) {
			return Page{}, err.withOutcome(false)
		}
		if r.feeds = nil; r.from.cursor != nil {
			r.from.cursor = r.from.cursor.extended(layoutOf(err))
		}
	}
}

// locate creates the feeds of a page, and sets the base of the mark to the position at which it begins.
func (r *reading) locate(ctx context.Context) *Error {
	c := r.from.cursor
	if c != nil && len(c.positions) > 1 {
		return r.startAtCursor(ctx, c)
	}
	f := &feed{retrier: r.client.retrier(false), shareBytes: pagesBytes}
	var end position
	err := r.inChosenPartition(func(name string) (err *Error) {
		if f.request = r.newRequest(name, FromEnd()); c != nil {
			f.request.TopicId = c.topicID
		}
		end, err = f.probe(ctx)
		return err
	})
	switch l := layoutOf(err); {
	case err == nil:
		if r.from.offset != nil {
			end = position{isSet: true, offset: *r.from.offset}
		}
		r.feeds, r.mark.base = []*feed{f}, cmp.Or(c, &cursor{topicID: f.request.TopicId, positions: []position{end}})
		return nil
	case l == nil || hasGrown(err):
		return err
	case c != nil:
		return r.refuseSingle(c, l)
	case r.from.offset != nil:
		return l.required(r.name, "read before an offset")
	default:
		r.addFeeds(&cursor{topicID: l.topicID, positions: make([]position, l.count)}, anyPartition)
	}
	return inParallel(ctx, len(r.feeds), func(ctx context.Context, at int) (err *Error) {
		r.feeds[at].request.Start = &pb.ConsumeRequest_LastRecords{}
		if r.mark.base.positions[at], err = r.feeds[at].probe(ctx); err != nil {
			return err.inPartition(r.name, at)
		}
		return nil
	})
}

// probe returns the position at which the feed's request starts, and ties the feed to the partition that responds. It
// reads forwards, because a backward read does not tell at which offset it has begun.
func (f *feed) probe(ctx context.Context) (position, *Error) {
	f.request.MaxRecords = 1
	response, err := f.consume(ctx)
	if err != nil {
		return position{}, err
	}
	f.partition, f.request.TopicId = int(response.GetPartition()), response.TopicId
	start := position{f.slot, true, response.ResumeOffset, response.CleanOffset}
	if len(response.Records) > 0 {
		start.offset = response.Records[0].Offset
	}
	return start, nil
}

func (r *reading) readPage(ctx context.Context, limit int) (Page, *Error) {
	start := r.mark.base
	var descents []*descent
	for _, f := range r.feeds {
		descents = append(descents, r.descend(f, limit))
	}
	merged, page := mergeNewestFirst(r.name, descents), Page{Cursor: start.String()}
	for len(page.Records) < limit {
		record, err := merged.next(ctx)
		if err != nil || record == nil {
			return page, err
		}
		page.Records = append(page.Records, record)
	}
	if err := merged.fill(ctx); err != nil || len(merged.ready) == 0 {
		return page, err
	}
	older := &cursor{topicID: start.topicID, positions: make([]position, len(start.positions))}
	for _, d := range merged.ready {
		slot := min(d.partition, len(older.positions)-1)
		older.positions[slot] = position{slot, true, d.records[0].Offset + 1, 0}
	}
	page.Older = older.String()
	return page, nil
}

// descend reads a partition backwards from its position in the mark.
func (r *reading) descend(f *feed, limit int) *descent {
	start := r.mark.base
	at := start.positions[f.slot]
	d := &descent{partition: f.partition, hasMore: at.offset > 0 || !at.isSet && start.timeUs > 0}
	d.fetch = func(ctx context.Context) (err *Error) {
		if !at.isSet {
			f.request = r.resume(f.request.Topic, start, f.slot)
			at, err = f.probe(ctx)
			return err
		}
		f.request.Start = &pb.ConsumeRequest_Offset{Offset: at.offset}
		f.request.Direction = pb.ReadDirection_READ_DIRECTION_NEWEST_FIRST
		f.request.Consistency = pb.ReadConsistency_READ_CONSISTENCY_UNSPECIFIED
		f.request.CleanOffset, f.request.IncludeOpenTransactions = 0, false
		// One more record shows whether the page is the last.
		f.request.MaxRecords = int32(limit + 1)
		response, err := f.consume(ctx)
		if err == nil {
			d.records, d.hasMore, at.offset = response.Records, response.ResumeOffset > 0, response.ResumeOffset
		}
		return err
	}
	return d
}
