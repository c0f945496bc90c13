package main

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"

	"example.com/proglog"
)

type keyFields struct {
	KeyPrefix                                       *string
	IsFilterMissing, KeepsID, IsStaged, Erase       bool
	PageSize                                        *int
	PageToken, Order                                string
	StartAfter                                      *string
	Until                                           *struct{ Offset, TimeMs *int64 }
	Before                                          json.RawMessage
	ReportsCaughtUp, OmitValues, Pauses, WritesBack bool
}

func (r *request) selection() (options []proglog.ReadOption) {
	if r.Key != nil {
		options = append(options, proglog.WithKey([]byte(*r.Key)))
	}
	if r.KeyPrefix != nil {
		options = append(options, proglog.WithKeyPrefix([]byte(*r.KeyPrefix)))
	}
	if r.IsFilterMissing && strings.HasSuffix(r.Op, "Keys") {
		options = append(options, proglog.WithKeyPrefix(nil))
	} else if r.IsFilterMissing {
		options = append(options, proglog.WithKey(nil))
	}
	return options
}

// copyLatest appends the latest record of a key again.
func (r *request) copyLatest(ctx context.Context, topic *proglog.Topic) error {
	found, err := topic.Latest(ctx, []byte(*r.Key))
	if err != nil {
		return err
	}
	record := found[0].Record
	if r.KeepsID {
		record.ID = found[0].ID
	}
	if r.IsStaged {
		c, _ := clients.Load(r.Client)
		return c.(*client).Transaction(ctx, func(tx *proglog.Tx) error { return tx.Append(ctx, topic, record) })
	}
	_, err = topic.Append(ctx, record)
	return err
}

func (r *request) readPage(ctx context.Context, topic *proglog.Topic) (object, error) {
	options := r.selection()
	var cursor string
	var offset int64
	if json.Unmarshal(r.Before, &cursor) == nil {
		options = append(options, proglog.BeforeCursor(cursor))
	} else if json.Unmarshal(r.Before, &offset) == nil {
		options = append(options, proglog.BeforeOffset(offset))
	}
	page, err := topic.ReadPage(ctx, cmp.Or(r.Limit, 100), options...)
	for _, record := range page.Records {
		emit(r.ID, "event", object{"record": describeRecord(record)})
	}
	result := object{"cursor": page.Cursor}
	if page.Older != "" {
		result["older"] = page.Older
	}
	return result, err
}

func (r *request) listKeys(ctx context.Context, topic *proglog.Topic) (object, error) {
	options := r.selection()
	if r.OmitValues {
		options = append(options, proglog.OmitValues())
	}
	if r.Order == "key" {
		options = append(options, proglog.InKeyOrder())
	}
	if r.StartAfter != nil {
		options = append(options, proglog.StartAfter([]byte(*r.StartAfter)))
	}
	if r.PageSize != nil {
		options = append(options, proglog.Limit(*r.PageSize))
	}
	list, err := topic.ListKeys(ctx, append(options, proglog.WithPageToken(r.PageToken))...)
	if err == nil && r.Pauses {
		_, err = r.ask(ctx, nil, object{"cursor": list.Cursor})
	}
	if err != nil {
		return nil, err
	}
	count, err := r.emitRecords(list.Records(ctx))
	result := object{"count": count, "cursor": list.Cursor}
	if list.NextPageToken != "" {
		result["nextPageToken"] = list.NextPageToken
	}
	return result, err
}

func (r *request) deleteKeys(ctx context.Context, topic *proglog.Topic) (object, error) {
	options := r.selection()
	if r.Erase {
		options = append(options, proglog.Erase())
	}
	deleted, err := topic.DeleteKeys(ctx, options...)
	return object{"count": deleted.Count, "canceledJobs": deleted.CanceledJobs, "keepsHistory": deleted.KeepsHistory}, err
}

func describeErasure(status *proglog.PartitionStatus) object {
	if status == nil || status.KeyErasure == nil {
		return nil
	}
	e := status.KeyErasure
	names := map[proglog.ErasureWait]string{proglog.ErasureWaitNothing: "nothing", proglog.ErasureWaitDueTime: "due-time"}
	return object{"waitingTombstones": e.WaitingTombstones, "waitingFor": names[e.WaitingFor], "hasDueTime": !e.Due.IsZero()}
}
