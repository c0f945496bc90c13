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
	var page Page
	retrier := t.client.retrier(false)
	fetch := func(ctx context.Context, cursor string, count int) ([]*StoredRecord, string, *Error) {
		request := &pb.ConsumeRequest{
			Key: r.key, KeyIsPrefix: r.isPrefix, Cursor: cursor, MaxRecords: int32(count), MaxBytes: windowBytesMin,
			Direction: pb.ReadDirection_READ_DIRECTION_NEWEST_FIRST,
		}
		// Only a page from the end needs to know the true one.
		if cursor == "" && r.from.offset != nil {
			request.Start = &pb.ConsumeRequest_Offset{Offset: *r.from.offset}
		} else if cursor == "" {
			request.Consistency = pb.ReadConsistency_READ_CONSISTENCY_LINEARIZABLE
		}
		var response pb.ConsumeResponse
		err := t.inChosenPartition(func(name string) *Error {
			request.Topic = name
			return retrier.do(ctx, &call{method: "LogService/Consume", request: request, response: &response})
		})
		if err != nil {
			return nil, "", err.withOutcome(false)
		}
		if page.Cursor = cmp.Or(page.Cursor, response.StartCursor); response.AtEnd {
			response.Cursor = ""
		}
		return decodePage(response.Records, response.GetPartition()), response.Cursor, nil
	}
	start := ""
	if r.from.cursor != nil {
		start = r.from.cursor.String()
	}
	if page.Records, page.Older, err = fillPage(ctx, start, limit, fetch); err != nil {
		return Page{}, err
	}
	return page, nil
}

// pageSource fetches up to count records at a cursor or page token. It may return none although more follow. next is
// empty at the end.
type pageSource func(ctx context.Context, at string, count int) (_ []*StoredRecord, next string, _ *Error)

// fillPage fetches limit records, or all that remain. next is set only if another record is known to follow.
func fillPage(ctx context.Context, at string, limit int, fetch pageSource) (page []*StoredRecord, next string, _ *Error) {
	for {
		records, next, err := fetch(ctx, at, max(limit-len(page), 1))
		if err != nil || len(page) == limit && len(records) > 0 {
			return page, at, err
		}
		if page, at = append(page, records...), next; at == "" {
			return page, "", nil
		}
	}
}

func decodePage(records []*pb.ConsumedRecord, ofResponse uint32) (decoded []*StoredRecord) {
	for _, record := range records {
		decoded = append(decoded, decodeMerged(record, ofResponse))
	}
	return decoded
}
