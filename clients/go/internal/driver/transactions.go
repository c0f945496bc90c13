package main

import (
	"context"

	"example.com/proglog"
)

// transactionFields has the fields of a reply that concern its transaction.
type transactionFields struct {
	Stage []request
	Read  *request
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
	if reply.Read == nil {
		return nil, nil
	}
	keys := mapped(reply.Read.Keys, func(key string) []byte { return []byte(key) })
	records, err := tx.Latest(ctx, topicOf(reply.Read), keys...)
	return object{"records": mapped(records, describeRecord)}, err
}
