package proglog

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"example.com/proglog/internal/pb"
)

const (
	// pageRecordsMax applies to a page of the first size, and grows with it.
	pageRecordsMax = 10_000
	// One page of every partition has about this size. A read holds two pages of each.
	pagesBytes = 16 << 20
	pagesHeld  = 2
	pollTime   = 10 * time.Second
	// If an awaited page does not arrive in this time, the records of the other partitions are delivered without it.
	patienceTime = time.Second
)

// feed fetches the records of one partition, page by page.
type feed struct {
	// slot is the index of its position in the cursor.
	partition, slot int
	// shareBytes is its part of pagesBytes.
	shareBytes int
	// isAlone is true if the cursor has the partition's own ID. If a key has selected it, a split can change both.
	isAlone bool

	// These belong to the feed's goroutine.
	retrier *retrier
	request *pb.ConsumeRequest
	// first is the response to request, if it has been made already.
	first *pb.ConsumeResponse
	// fallback replaces a request for the end of the partition that fails or is late, since the end may move meanwhile.
	fallback *pb.ConsumeRequest
	end      *uint64
	// until moves end back, if it is not nil.
	until *Position

	// room holds a token for each page that the reader has not finished.
	room chan struct{}

	// These belong to the reader. The first page has a record.
	pages []page
	// isAwaited is true while the reader has no record of it, but expects one soon.
	isAwaited bool
	// hasCaughtUp is true once the reader has finished the records below the partition's first high watermark.
	hasCaughtUp bool
	// isCurrent is the same for firstEnd, which does not outlast a growth of the topic.
	isCurrent bool
	firstEnd  *uint64
	// isPastSplit is true once the reader has finished the records that the partition has inherited.
	isPastSplit bool
}

type page struct {
	feed                                 *feed
	records                              []*pb.ConsumedRecord
	resumeOffset, cleanOffset, endOffset uint64
	splitOffset                          uint64
	isBehind, isLast                     bool
	topicID                              uint64
	partition                            int
	err                                  *Error
}

// endOf returns the offset at which a last page ends.
func endOf(p page) uint64 {
	if p.isLast {
		return p.resumeOffset
	}
	return math.MaxUint64
}

func (f *feed) call(response *pb.ConsumeResponse) *call {
	return &call{method: "LogService/Consume", request: f.request, response: response, wait: f.request.Wait.AsDuration()}
}

func (f *feed) consume(ctx context.Context) (*pb.ConsumeResponse, *Error) {
	response := &pb.ConsumeResponse{}
	c := f.call(response)
	if fallback := f.fallback; fallback != nil {
		f.fallback = nil
		began := time.Now()
		if f.retrier.client.transport.once(ctx, c) == nil && time.Since(began) < patienceTime {
			return response, nil
		}
		response.Reset()
		f.request, c.request = fallback, fallback
	}
	if err := f.retrier.do(ctx, c); err != nil {
		return nil, err
	}
	return response, nil
}

func (f *feed) limitPage(size int) {
	f.request.MaxBytes = int32(min(size, f.shareBytes))
	f.request.MaxRecords = int32(min(size/(windowBytesMin/pageRecordsMax), f.shareBytes/entryOverheadBytes))
}

// nextPage fetches a page, and adapts the size of the following one to the link.
func (f *feed) nextPage(ctx context.Context) (_ *pb.ConsumeResponse, err *Error) {
	began, response := time.Now(), &pb.ConsumeResponse{}
	// A grown page gets one attempt, because the link may have become too slow for it.
	if f.request.MaxBytes <= windowBytesMin || f.retrier.client.transport.once(ctx, f.call(response)) != nil {
		f.limitPage(windowBytesMin)
		if response, err = f.consume(ctx); err != nil {
			return nil, err
		}
	}
	if size := int(f.request.MaxBytes); response.ResumeOffset < response.HighWatermark {
		f.limitPage(nextWindow(size, size, time.Since(began)))
	}
	return response, nil
}

// run never blocks on pages, which has room for all that the feeds may hold.
func (f *feed) run(ctx context.Context, follows bool, pages chan<- page) {
	for {
		select {
		case f.room <- struct{}{}:
		case <-ctx.Done():
			return
		}
		response := f.first
		if f.first = nil; response == nil {
			var err *Error
			if response, err = f.nextPage(ctx); err != nil {
				pages <- page{feed: f, err: err}
				return
			}
		}
		if f.end == nil && !follows {
			f.end = new(response.HighWatermark)
		}
		if f.until != nil {
			if at := slices.IndexFunc(response.Records, f.until.isReachedBy); at >= 0 {
				f.end = new(min(*f.end, response.Records[at].Offset))
			}
		}
		p := page{
			feed: f, records: response.Records, resumeOffset: response.ResumeOffset, endOffset: response.HighWatermark,
			cleanOffset: cmp.Or(response.CleanOffset, f.request.CleanOffset),
			splitOffset: response.GetSplitOffset(),
			isBehind:    response.ResumeOffset < response.HighWatermark,
		}
		if f.isAlone {
			p.topicID, p.partition = response.TopicId, int(response.GetPartition())
			f.request.TopicId = response.TopicId
		}
		if f.end != nil {
			isPastEnd := func(record *pb.ConsumedRecord) bool { return record.Offset >= *f.end }
			p.records = slices.DeleteFunc(p.records, isPastEnd)
			p.resumeOffset, p.endOffset = min(p.resumeOffset, *f.end), *f.end
			p.isLast = p.resumeOffset == *f.end
			p.isBehind = !p.isLast
		}
		pages <- p
		if p.isLast {
			return
		}
		f.request.Start, f.request.CleanOffset = &pb.ConsumeRequest_Offset{Offset: p.resumeOffset}, p.cleanOffset
		// A tail that has caught up gets the remaining records with its next poll, so it needs no confirmation.
		f.request.Wait, f.request.Consistency = durationpb.New(pollTime), pb.ReadConsistency_READ_CONSISTENCY_COMMITTED
		if response.ResumeOffset < response.HighWatermark {
			// The rest may have no record for this read, which must then not wait for a new one.
			f.request.Wait, f.request.Consistency = nil, pb.ReadConsistency_READ_CONSISTENCY_UNSPECIFIED
		}
	}
}

// isNeeded reports whether a feed may have an earlier record of a key that another one has. A tail that has caught up
// needs none, because a key then moves only when the topic grows. After a split, the cursors of later records could
// otherwise be before that split, and would then not cover those records.
func (r *reading) isNeeded(f *feed) bool {
	return (r.isByClient || r.hasGrown) && !(r.follows && f.isCurrent)
}

// followKey notes the partition of a feed's first page, which is another one after a split has moved the read's key.
func (r *reading) followKey(f *feed) {
	if p := &f.pages[0]; p.topicID != 0 && p.topicID != r.mark.base.topicID {
		r.mark = cursorMark{base: r.mark.cursor()}
		r.mark.base.topicID, f.partition = p.topicID, p.partition
	}
}

// merge yields the records of all feeds by append time. It waits for a page that is on its way. For a partition that
// fails or is slow, it waits only if the order of a key depends on that.
func (r *reading) merge(ctx context.Context, yield func(*StoredRecord) bool) *Error {
	fetching, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	pages := make(chan page, pagesHeld*len(r.feeds))
	for _, f := range r.feeds {
		f.room, f.isAwaited, f.until = make(chan struct{}, pagesHeld), true, r.end
		running.Go(func() { f.run(fetching, r.follows, pages) })
	}
	open, awaited := len(r.feeds), len(r.feeds)
	// ready holds the feeds that have a record. The one with the oldest record is last.
	var ready []*feed
	lagging := len(r.feeds)
	beforeSplit := len(r.feeds)
	// move advances the cursor, which is marked until every partition has been read up to its split.
	move := func(f *feed, p *page, offset uint64) {
		r.mark.move(f.slot, offset, p.cleanOffset)
		if !f.isPastSplit && offset >= p.splitOffset {
			f.isPastSplit = true
			beforeSplit--
		}
		hasSplit := r.mark.base.isBeforeSplit || p.splitOffset > 0 && len(r.feeds) > 1
		r.mark.setBeforeSplit(hasSplit && beforeSplit > 0)
	}
	// reach notes that the reader has finished the records of a feed below an offset.
	reach := func(f *feed, p page, offset uint64) {
		if r.onCaughtUp == nil || f.hasCaughtUp {
			return
		}
		if _, isKnown := r.firstEnds[f.partition]; !isKnown {
			r.firstEnds[f.partition] = p.endOffset
		}
		if f.hasCaughtUp = offset >= min(r.firstEnds[f.partition], endOf(p)); f.hasCaughtUp {
			lagging--
		}
		if report := r.onCaughtUp; lagging == 0 && ctx.Err() == nil {
			r.onCaughtUp = nil
			report()
		}
	}
	// advance drops the finished pages of a feed, and files it as ready or awaited.
	advance := func(f *feed) *Error {
		for r.followKey(f); len(f.pages[0].records) == 0; r.followKey(f) {
			p := f.pages[0]
			if p.err != nil {
				if ctx.Err() == nil && len(r.mark.base.positions) > 1 {
					return p.err.inPartition(r.name, f.partition)
				}
				return p.err
			}
			move(f, &p, p.resumeOffset)
			f.pages = slices.Delete(f.pages, 0, 1)
			<-f.room
			reach(f, p, p.resumeOffset)
			f.firstEnd = cmp.Or(f.firstEnd, new(p.endOffset))
			f.isCurrent = f.isCurrent || p.resumeOffset >= *f.firstEnd
			if p.isLast {
				open--
			}
			if len(f.pages) == 0 {
				if f.isAwaited = p.isBehind || !p.isLast && r.isNeeded(f); f.isAwaited {
					awaited++
				}
				return nil
			}
		}
		reach(f, f.pages[0], f.pages[0].records[0].Offset)
		at, _ := slices.BinarySearchFunc(ready, f, func(a, b *feed) int {
			byTime := cmp.Compare(b.pages[0].records[0].AppendTimeUnixUs, a.pages[0].records[0].AppendTimeUnixUs)
			return cmp.Or(byTime, b.partition-a.partition)
		})
		ready = slices.Insert(ready, at, f)
		return nil
	}

	// Only an awaited page restarts this timer, because idle partitions keep sending empty ones.
	var impatient <-chan time.Time
	for open > 0 {
		if ctx.Err() != nil {
			return contextError(ctx, false)
		}
		if len(ready) > 0 && awaited == 0 && len(pages) == 0 {
			f := ready[len(ready)-1]
			ready = ready[:len(ready)-1]
			p := &f.pages[0]
			record := decodeRecord(p.records[0], f.partition)
			p.records = p.records[1:]
			move(f, p, uint64(record.Offset)+1)
			if record.mark = r.mark; !yield(record) {
				return nil
			}
			if err := advance(f); err != nil {
				return err
			}
			continue
		}
		if len(ready) > 0 && awaited > 0 && impatient == nil {
			impatient = time.After(patienceTime)
		}
		if r.onPause != nil && len(pages) == 0 && !r.onPause(awaited == 0) {
			return nil
		}
		select {
		case <-ctx.Done():
		case <-impatient:
			awaited, impatient = 0, nil
			for _, f := range r.feeds {
				if f.isAwaited = f.isAwaited && r.isNeeded(f); f.isAwaited {
					awaited++
				}
			}
		case p := <-pages:
			f := p.feed
			if f.pages = append(f.pages, p); len(f.pages) > 1 {
				continue
			}
			if f.isAwaited {
				f.isAwaited, impatient = false, nil
				awaited--
			}
			if len(p.records) > 0 {
				move(f, &p, p.records[0].Offset)
			}
			if err := advance(f); err != nil {
				return err
			}
		}
	}
	return nil
}
