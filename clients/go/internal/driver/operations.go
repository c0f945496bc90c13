package main

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"strings"
	"time"

	"example.com/proglog"
)

type newRecord struct {
	Value, Key, ID            string
	Headers                   [][2]string
	DelayMs                   int64
	TTLMs                     *int64
	NotBeforeMs, ClientTimeMs *int64
	IsDeletion                bool
	Size                      int
}

type settings struct {
	Partitions, MaxRecordBytes, MaxAttempts *int
	RetentionAgeMs, LeaseMs, RetryDelayMs   *int64
	KeyTTLMs                                *int64
	Partitioning                            string
	PrefixDelimiter                         *string
	Compaction, EraseDeletedKeys            *bool
}

func duration(ms *int64) *time.Duration {
	if ms == nil {
		return nil
	}
	return new(time.Duration(*ms) * time.Millisecond)
}

func (n newRecord) record() proglog.Record {
	value := n.Value + strings.Repeat(".", max(0, n.Size-len(n.Value)))
	record := proglog.Record{
		Key: []byte(n.Key), Value: []byte(value), ID: n.ID, Delay: *duration(&n.DelayMs), Tombstone: n.IsDeletion,
	}
	if n.TTLMs != nil {
		if record.TTL = *duration(n.TTLMs); record.TTL == 0 {
			record.TTL = proglog.Forever
		}
	}
	if n.NotBeforeMs != nil {
		record.NotBefore = time.UnixMilli(*n.NotBeforeMs)
	}
	if n.ClientTimeMs != nil {
		record.EventTime = time.UnixMilli(*n.ClientTimeMs)
	}
	for _, header := range n.Headers {
		record.Headers = append(record.Headers, proglog.Header{Name: header[0], Value: []byte(header[1])})
	}
	return record
}

func (r *request) position() proglog.Position {
	var from struct {
		Offset, TimeMs *int64
		Last           *int
		Cursor         *string
	}
	switch {
	case string(r.From) == `"end"`:
		return proglog.FromEnd()
	case json.Unmarshal(r.From, &from) != nil:
	case from.Offset != nil:
		return proglog.FromOffset(*from.Offset)
	case from.TimeMs != nil:
		return proglog.FromTime(time.UnixMilli(*from.TimeMs))
	case from.Last != nil:
		return proglog.FromLast(*from.Last)
	case from.Cursor != nil:
		return proglog.AfterCursor(*from.Cursor)
	}
	return proglog.FromStart()
}

func describeError(err error) object {
	failure := object{"kind": "other", "message": err.Error()}
	if errors.Is(err, proglog.ErrInvalid) {
		failure["kind"] = "argument"
	} else if errors.Is(err, context.Canceled) {
		failure["kind"] = "canceled"
	} else if e, ok := errors.AsType[*proglog.Error](err); ok {
		failure["kind"], failure["code"], failure["metadata"] = "log", e.Code, e.Metadata
		failure["isRetryable"], failure["mayBeDone"] = e.Retryable, e.MayBeDone
		if e.Reason != "" {
			failure["reason"] = e.Reason
		}
	}
	return failure
}

func describeRecord(r *proglog.StoredRecord) object {
	if r == nil {
		return nil
	}
	headers := object{}
	for _, header := range r.Headers {
		headers[header.Name] = string(header.Value)
	}
	record := object{
		"offset": r.Offset, "partition": r.Partition, "timeMs": r.Time.UnixMilli(),
		"key": string(r.Key), "value": string(r.Value), "headers": headers, "isDeletion": r.Tombstone,
		"isExpiry": r.Expired,
	}
	for name, text := range map[string]string{"id": r.ID, "writer": r.Writer, "cursor": r.Cursor()} {
		if text != "" {
			record[name] = text
		}
	}
	if r.TTL == proglog.Forever {
		record["ttlMs"] = 0
	} else if r.TTL != 0 {
		record["ttlMs"] = r.TTL.Milliseconds()
	}
	if !r.ExpiryTime().IsZero() {
		record["expiresAfterMs"] = r.ExpiryTime().Sub(r.Time).Milliseconds()
	}
	if !r.NotBefore.IsZero() {
		record["notBeforeMs"] = r.NotBefore.UnixMilli()
	}
	if !r.EventTime.IsZero() {
		record["clientTimeMs"] = r.EventTime.UnixMilli()
	}
	if r.OriginalOffset != r.Offset {
		record["originalOffset"] = r.OriginalOffset
	}
	return record
}

func describeAppended(a proglog.Appended) object {
	return object{
		"job": a.JobID(), "identity": proglog.JobIdentity(a),
		"offset": a.Offset, "partition": a.Partition, "isDuplicate": a.Duplicate,
	}
}

func mapped[From, To any](items []From, convert func(From) To) []To {
	results := make([]To, len(items))
	for at, item := range items {
		results[at] = convert(item)
	}
	return results
}

func (r *request) useRecords(ctx context.Context, topic *proglog.Topic) (object, error) {
	keys := mapped(r.Keys, func(key string) []byte { return []byte(key) })
	switch r.Op {
	case "append":
		var options []proglog.AppendOption
		if r.IfNextOffset != nil {
			options = append(options, proglog.IfNextOffset(*r.IfNextOffset))
		}
		appended, err := topic.Append(ctx, r.Record.record(), options...)
		return describeAppended(appended), err
	case "appendEach":
		taken := 0
		waits := mapped(r.Records, func(n newRecord) func() (proglog.Appended, error) {
			pending, err := topic.AppendAsync(ctx, n.record())
			if taken++; err == nil && r.ReportsTaken {
				emit(r.ID, "event", object{"taken": taken})
			}
			if err != nil {
				return func() (proglog.Appended, error) { return proglog.Appended{}, err }
			}
			return func() (proglog.Appended, error) { return pending.Wait(ctx) }
		})
		return object{"results": mapped(waits, func(wait func() (proglog.Appended, error)) object {
			appended, err := wait()
			if err != nil {
				return object{"error": describeError(err)}
			}
			return object{"ok": describeAppended(appended)}
		})}, nil
	case "appendAll":
		all, err := topic.AppendAll(ctx, func(yield func(proglog.Record) bool) {
			for at, n := range r.Records {
				if r.ReportsTaken {
					emit(r.ID, "event", object{"taken": at + 1})
				}
				if !yield(n.record()) {
					return
				}
			}
		})
		if err != nil {
			return object{"appendedCount": all.Count + all.Duplicates}, err
		}
		return object{"count": all.Count, "duplicateCount": all.Duplicates}, nil
	case "read":
		count, err := r.emitRecords(topic.Read(ctx, r.readOptions()...))
		return object{"count": count}, err
	case "readBatches":
		return r.emitBatches(topic.ReadBatches(ctx, r.readOptions()...))
	case "copy":
		return object{}, r.copyLatest(ctx, topic)
	case "readPage":
		return r.readPage(ctx, topic)
	case "listKeys":
		return r.listKeys(ctx, topic)
	case "deleteKeys":
		return r.deleteKeys(ctx, topic)
	case "latest":
		records, err := topic.Latest(ctx, keys...)
		return object{"records": mapped(records, describeRecord)}, err
	case "transact":
		appended, err := topic.Transact(ctx, keys, func(latest []*proglog.StoredRecord) ([]proglog.Record, error) {
			reply, err := r.ask(ctx, nil, object{"records": mapped(latest, describeRecord)})
			if err != nil {
				return nil, err
			}
			return mapped(reply.Records, newRecord.record), nil
		})
		return object{"count": len(appended)}, err
	}
	return r.useJobs(ctx, topic)
}

func (r *request) readOptions() []proglog.ReadOption {
	options := append(r.selection(), r.position())
	if r.ReportsCaughtUp {
		options = append(options, proglog.OnCaughtUp(func() { emit(r.ID, "event", object{"isCaughtUp": true}) }))
	}
	if r.Follow {
		options = append(options, proglog.Follow())
	}
	if r.Until != nil && r.Until.Offset != nil {
		options = append(options, proglog.UntilOffset(*r.Until.Offset))
	} else if r.Until != nil {
		options = append(options, proglog.UntilTime(time.UnixMilli(*r.Until.TimeMs)))
	}
	return options
}

func (r *request) emitBatches(batches iter.Seq2[*proglog.Batch, error]) (object, error) {
	last, count, sizes := &proglog.Batch{}, 0, []int{}
	for batch, err := range batches {
		if err != nil {
			return nil, err
		}
		for _, record := range batch.Records {
			if !r.Counts {
				emit(r.ID, "event", object{"record": describeRecord(record)})
			}
		}
		if r.Follow && batch.CaughtUp && !last.CaughtUp {
			emit(r.ID, "event", object{"isCaughtUp": true, "cursor": batch.Cursor})
		}
		last, count, sizes = batch, count+len(batch.Records), append(sizes, len(batch.Records))
	}
	return object{"count": count, "sizes": sizes, "cursor": last.Cursor, "isCaughtUp": last.CaughtUp}, nil
}

func (r *request) emitRecords(records iter.Seq2[*proglog.StoredRecord, error]) (count int, _ error) {
	for record, err := range records {
		if err != nil {
			return count, err
		}
		if !r.Counts {
			emit(r.ID, "event", object{"record": describeRecord(record)})
		}
		if count++; count == r.Limit {
			break
		}
	}
	return count, nil
}

func (r *request) administer(ctx context.Context, topic *proglog.Topic) (_ object, err error) {
	s, group := r.Settings, topic.Group(r.Group)
	ofTopic := proglog.TopicSettings{
		Partitions: s.Partitions, RetentionAge: duration(s.RetentionAgeMs),
		MaxRecordBytes: s.MaxRecordBytes, Compaction: s.Compaction,
		PrefixDelimiter: s.PrefixDelimiter, EraseDeletedKeys: s.EraseDeletedKeys, KeyTTL: duration(s.KeyTTLMs),
		Partitioning: map[string]proglog.Partitioning{
			"key": proglog.PartitionByKey, "client": proglog.PartitionByClient,
		}[s.Partitioning],
	}
	ofGroup := proglog.GroupSettings{
		Lease: duration(s.LeaseMs), MaxAttempts: s.MaxAttempts, RetryDelay: duration(s.RetryDelayMs),
	}
	switch r.Op + r.IfExists {
	case "createTopicfail":
		_, err = topic.Create(ctx, ofTopic)
	case "createTopickeep":
		err = topic.Ensure(ctx, ofTopic)
	case "updateTopic":
		if r.WritesBack {
			info, err := topic.Info(ctx)
			if err != nil {
				return nil, err
			}
			ofTopic = info.Effective
		}
		_, err = topic.Update(ctx, ofTopic)
	case "addPartitions":
		partitioning := proglog.PartitionByClient
		if r.Splits {
			partitioning = 0
		}
		err = topic.AddPartitions(ctx, r.Total, partitioning)
	case "deleteTopic":
		err = topic.Delete(ctx)
	case "getTopic":
		info, err := topic.Info(ctx)
		if err != nil {
			return nil, err
		}
		e := info.Effective
		var erases any = "auto"
		if e.EraseDeletedKeys != nil {
			erases = *e.EraseDeletedKeys
		}
		return object{
			"retentionAgeMs": e.RetentionAge.Milliseconds(), "maxRecordBytes": e.MaxRecordBytes,
			"compaction": e.Compaction, "partitions": len(info.Partitions),
			"prefixDelimiter": e.PrefixDelimiter, "eraseDeletedKeys": erases, "keyTtlMs": e.KeyTTL.Milliseconds(),
			"keyErasure": describeErasure(info.Partitions[0].Status),
		}, nil
	case "createGroupfail":
		_, err = group.Create(ctx, r.position(), ofGroup)
	case "createGroupkeep":
		err = group.Ensure(ctx, r.position(), ofGroup)
	case "updateGroup":
		_, err = group.Update(ctx, ofGroup)
	case "deleteGroup":
		err = group.Delete(ctx)
	case "getGroup":
		info, err := group.Info(ctx)
		if err != nil {
			return nil, err
		}
		e := info.Effective
		return object{
			"leaseMs": e.Lease.Milliseconds(), "maxAttempts": e.MaxAttempts,
			"retryDelayMs": e.RetryDelay.Milliseconds(), "lag": info.Lag, "deadLetters": info.DeadLetters,
		}, nil
	default:
		err = errors.New("unknown operation: " + r.Op)
	}
	return object{}, err
}
