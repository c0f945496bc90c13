package main

import (
	"cmp"
	"context"
	"strconv"

	"example.com/proglog"
)

// transactionFields has the fields of a reply that concern its transaction.
type transactionFields struct {
	Stage           []request
	Read, Expect    *request
	LastOffset      *int64
	SkipsDuplicates bool
	Cursor          string
}

// useTx stages and reads what a reply asks for. It returns the event for the records that it has read, or nil.
func (r *request) useTx(ctx context.Context, tx *proglog.Tx, reply *request) (object, error) {
	topicOf := func(item *request) *proglog.Topic {
		found, _ := clients.Load(r.Client)
		topic := found.(*client).Topic(item.Topic)
		if item.Partition != nil {
			return topic.Partition(*item.Partition)
		}
		return topic
	}
	for _, item := range reply.Stage {
		if err := tx.Append(ctx, topicOf(&item), item.Record.record()); err != nil {
			return nil, err
		}
	}
	if e := reply.Expect; e != nil {
		if err := tx.Expect(topicOf(e), []byte(*e.Key), *cmp.Or(e.LastOffset, new(int64(proglog.NoRecord)))); err != nil {
			return nil, err
		}
	}
	if reply.SkipsDuplicates {
		tx.SkipDuplicates()
	}
	if reply.Read == nil {
		return nil, nil
	}
	if read := reply.Read; read.Key != nil {
		from, _ := strconv.ParseInt(string(read.From), 10, 64)
		records, err := tx.Read(ctx, topicOf(read), []byte(*read.Key), from)
		return object{"records": mapped(records, describeRecord)}, err
	}
	keys := mapped(reply.Read.Keys, func(key string) []byte { return []byte(key) })
	records, err := tx.Latest(ctx, topicOf(reply.Read), keys...)
	return object{"records": mapped(records, describeRecord)}, err
}

func (r *request) runTransaction(ctx context.Context, c *client) (object, error) {
	var last *proglog.Tx
	err := c.Transaction(ctx, func(tx *proglog.Tx) error {
		last = tx
		_, err := r.ask(ctx, tx, object{})
		return err
	})
	if err != nil {
		return nil, err
	}
	describe := func(a proglog.Appended) object {
		isCovered, _ := proglog.CursorCovers(r.Cursor, a)
		return object{"offset": a.Offset, "partition": a.Partition, "isDuplicate": a.Duplicate, "isCovered": isCovered}
	}
	return object{"staged": mapped(last.Results(), describe)}, nil
}
