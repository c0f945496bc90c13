package proglog

import (
	"bytes"
	"cmp"
	"context"
	"iter"

	"example.com/proglog/internal/pb"
)

const (
	firstListKeys = 100
	listKeysMax   = 1000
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

// InKeyOrder makes [Topic.ListKeys] return the keys in the ascending order of their bytes.
func InKeyOrder() ReadOption {
	return readOption(func(r *reading) *Error {
		r.order = pb.KeyOrder_KEY_ORDER_ASCENDING
		return r.accepts("InKeyOrder", "ListKeys")
	})
}

// StartAfter makes [Topic.ListKeys] return only the keys above this one. It needs [InKeyOrder].
func StartAfter(key []byte) ReadOption {
	key = bytes.Clone(key)
	return readOption(func(r *reading) *Error {
		r.startAfter = key
		return cmp.Or(r.accepts("StartAfter", "ListKeys"), checkKeys(key))
	})
}

// WithPageToken makes [Topic.ListKeys] continue a list with the same prefix, order and partition, as of the same cursor.
// An empty token begins a new list.
func WithPageToken(token string) ReadOption {
	return readOption(func(r *reading) *Error {
		r.pageToken = token
		return r.accepts("WithPageToken", "ListKeys")
	})
}

// KeyList is the result of [Topic.ListKeys]. It holds no resources, and is not safe for concurrent use.
type KeyList struct {
	// Cursor is the position of the list. A read with [AfterCursor] returns exactly the later changes. It fails with
	// [ReasonDeletionsMissed] when retention removes one of the keys. List them again in that case.
	Cursor string
	// NextPageToken is set if keys follow those of [Limit]. It is URL-safe, and any client can pass it to [WithPageToken].
	NextPageToken string

	reading *reading
	retrier *retrier
	// records have been fetched but not taken, and token is that of the page after them.
	records []*StoredRecord
	token   string
}

// ListKeys lists the latest record of each key that is not deleted, most recent first, as of the time of the call. It
// takes [WithKeyPrefix], [InKeyOrder], [StartAfter], [OmitValues], [Limit] and [WithPageToken]. In a topic that is
// partitioned by client, a key appears once for each partition that has it.
func (t *Topic) ListKeys(ctx context.Context, options ...ReadOption) (*KeyList, error) {
	r, err := t.newReading("ListKeys", options)
	if err != nil {
		return nil, err
	}
	ctx, done := until(ctx, t.client.life)
	defer done()
	l := &KeyList{reading: r, retrier: t.client.retrier(false)}
	if r.limit == 0 {
		l.records, l.token, err = l.fetch(ctx, r.pageToken, firstListKeys)
	} else {
		l.records, l.NextPageToken, err = fillPage(ctx, r.pageToken, r.limit, l.fetch)
	}
	if err != nil {
		return nil, err
	}
	return l, nil
}

// Records returns the records that have not been taken yet, and fetches further pages as it needs them. An error is the
// last element, and has a nil record. It has [ReasonOffsetOutOfRange] if compaction has passed the list, which must then
// be started again.
func (l *KeyList) Records(ctx context.Context) iter.Seq2[*StoredRecord, error] {
	return func(yield func(*StoredRecord, error) bool) {
		ctx, done := until(ctx, l.reading.client.life)
		defer done()
		for ctx.Err() == nil {
			if len(l.records) > 0 {
				record := l.records[0]
				if l.records = l.records[1:]; !yield(record, nil) {
					return
				}
				continue
			}
			if l.token == "" {
				return
			}
			records, next, err := l.fetch(ctx, l.token, listKeysMax)
			if err != nil {
				yield(nil, err)
				return
			}
			l.records, l.token = records, next
		}
		yield(nil, contextError(ctx, false))
	}
}

// fetch is a [pageSource].
func (l *KeyList) fetch(ctx context.Context, token string, count int) ([]*StoredRecord, string, *Error) {
	r := l.reading
	var response pb.ListKeysResponse
	err := r.inChosenPartition(func(name string) *Error {
		request := &pb.ListKeysRequest{
			Topic: name, KeyPrefix: r.key, Order: r.order, StartAfter: r.startAfter, OmitValues: r.omitsValues,
			PageToken: token, PageSize: int32(count),
		}
		return l.retrier.do(ctx, &call{method: "LogService/ListKeys", leaderOf: name, request: request, response: &response})
	})
	if err != nil && err.Metadata["field"] == "page_token" {
		return nil, "", invalid("%s", err.Message)
	} else if err != nil {
		return nil, "", err.withOutcome(false)
	}
	l.Cursor = cmp.Or(l.Cursor, response.Cursor)
	return decodePage(response.Records, response.GetPartition()), response.NextPageToken, nil
}
