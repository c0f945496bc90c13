package proglog

import (
	"context"
	"iter"
)

const readBatchRecordsMax = 1000

// Batch holds consecutive records of [Topic.ReadBatches]. Store what you derive from them atomically with Cursor.
type Batch struct {
	// Records has up to 1,000 elements. It is empty if only the other fields have changed.
	Records []*StoredRecord
	// Cursor is the position after the batch. A read with [AfterCursor] resumes there without a gap or a repeat.
	Cursor string
	// CaughtUp is true once this batch and the earlier ones have all records that existed when the read began.
	CaughtUp bool
}

// ReadBatches is like [Topic.Read], but returns the records that have arrived together, with the cursor after them.
// That cursor also advances past the records that the read does not select, so save it even if the batch is empty.
// It takes the options of Read, except for [OnCaughtUp].
func (t *Topic) ReadBatches(ctx context.Context, options ...ReadOption) iter.Seq2[*Batch, error] {
	return func(yield func(*Batch, error) bool) {
		r, err := t.newReading("ReadBatches", options)
		if err != nil {
			yield(nil, err)
			return
		}
		var records []*StoredRecord
		var lastCursor string
		var isCaughtUp, wasCaughtUp, isStopped bool
		flush := func(cursor string) bool {
			if len(records) > 0 || cursor != lastCursor || isCaughtUp != wasCaughtUp {
				isStopped = !yield(&Batch{records, cursor, isCaughtUp}, nil)
				records, lastCursor, wasCaughtUp = nil, cursor, isCaughtUp
			}
			return !isStopped
		}
		r.onCaughtUp, r.firstEnds = func() { isCaughtUp = true }, map[int]uint64{}
		r.onPause = func(isSettled bool) bool { return !isSettled && len(records) == 0 || flush(r.mark.String()) }
		err = r.runWhileOpen(ctx, func(record *StoredRecord) bool {
			records = append(records, record)
			return len(records) < readBatchRecordsMax || flush(record.Cursor())
		})
		switch {
		case isStopped:
		case err != nil:
			yield(nil, err)
		case !r.follows:
			flush(r.mark.String())
		}
	}
}
