// The driver for franz-go.
package main

import (
	"context"
	"fmt"
	"time"

	"example.com/proglog-kafka-drivers/internal/driver"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

var ctx = context.Background()

var codecs = map[string]kgo.CompressionCodec{
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

func main() {
	driver.Serve(perform, newApplication)
}

func perform(request driver.Request) (response driver.Response, err error) {
	options, err := connectionOptions(request)
	if err != nil {
		return response, err
	}
	client, err := kgo.NewClient(append(options, operationOptions(request)...)...)
	if err != nil {
		return response, err
	}
	defer client.Close()
	// A producer would retry rejected credentials for ever.
	if request.Security != nil {
		if err := client.Ping(ctx); err != nil {
			return response, err
		}
	}

	switch request.Operation {
	case "create":
		err = create(client, request)
	case "produce":
		response.Offset, err = produce(client, request)
	case "share":
		response.Records, err = share(client, request)
	case "assign":
		response.Records, err = poll(client, request.Count)
	case "group":
		if response.Records, err = poll(client, request.Count); err == nil {
			err = client.CommitUncommittedOffsets(ctx)
		}
	case "time":
		// The consumer starts at the offset that ListOffsets returns for the time.
		var records []driver.Record
		if records, err = poll(client, 1); err == nil {
			response.Offset = records[0].Offset
		}
	case "transaction":
		err = transact(client, request)
	default:
		err = fmt.Errorf("unknown operation %q", request.Operation)
	}
	return response, err
}

func connectionOptions(request driver.Request) ([]kgo.Opt, error) {
	options := []kgo.Opt{kgo.SeedBrokers(request.Brokers...), kgo.ClientID(request.ClientID), kgo.Rack(request.Rack)}
	security := request.Security
	if security == nil {
		return options, nil
	}
	config, err := security.TLS()
	if err != nil {
		return nil, err
	}
	switch security.Mechanism {
	case "PLAIN":
		options = append(options, kgo.SASL(plain.Auth{User: "token", Pass: security.Token}.AsMechanism()))
	case "OAUTHBEARER":
		options = append(options, kgo.SASL(oauth.Auth{Token: security.Token}.AsMechanism()))
	}
	return append(options, kgo.DialTLSConfig(config)), nil
}

func operationOptions(request driver.Request) (options []kgo.Opt) {
	startAt := func(offset kgo.Offset) kgo.Opt {
		return kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{request.Topic: {0: offset}})
	}
	switch request.Operation {
	case "produce":
		// The producer is idempotent by default.
		options = append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if codec, ok := codecs[request.Compression]; ok {
			options = append(options, kgo.ProducerBatchCompression(codec))
		}
		switch request.Batching {
		case "small":
			options = append(options, kgo.ProducerBatchMaxBytes(1024))
		case "single":
			options = append(options, kgo.MaxBufferedRecords(len(request.Records)), kgo.ManualFlushing())
		}
	case "assign":
		options = append(options, startAt(kgo.NewOffset().At(request.Offset)))
		if request.Committed {
			options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		}
	case "time":
		options = append(options, startAt(kgo.NewOffset().AfterMilli(request.Timestamp)))
	case "group":
		options = append(options, kgo.ConsumeTopics(request.Topic), kgo.ConsumerGroup(request.Group))
		if request.Protocol == "consumer" {
			options = append(options, kgo.ServerSideBalancer())
		}
	case "share":
		options = append(options, kgo.ConsumeTopics(request.Topic), kgo.ShareGroup(request.Group))
		if request.WaitMs > 0 {
			options = append(options, kgo.FetchMaxWait(time.Duration(request.WaitMs)*time.Millisecond))
		}
	case "transaction":
		options = append(options, kgo.TransactionalID(request.ClientID))
	}
	return options
}

func create(client *kgo.Client, request driver.Request) error {
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = request.Topic, request.Partitions, -1
	message := kmsg.NewPtrCreateTopicsRequest()
	message.Topics = append(message.Topics, topic)
	response, err := message.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].ErrorCode)
}

func produce(client *kgo.Client, request driver.Request) (firstOffset int64, err error) {
	records := make([]*kgo.Record, len(request.Records))
	var result kgo.FirstErrPromise
	for i, source := range request.Records {
		record := &kgo.Record{
			Topic:     request.Topic,
			Partition: source.Partition,
			Key:       driver.Bytes(source.Key),
			Value:     driver.Bytes(source.Value),
		}
		if source.Timestamp != 0 {
			record.Timestamp = time.UnixMilli(source.Timestamp)
		}
		for _, header := range source.Headers {
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: header.Name, Value: driver.Bytes(header.Value)})
		}
		records[i] = record
		client.Produce(ctx, record, result.Promise())
	}
	if err := client.Flush(ctx); err != nil {
		return 0, err
	}
	if err := result.Err(); err != nil {
		return 0, err
	}
	return records[0].Offset, nil
}

func transact(client *kgo.Client, request driver.Request) error {
	for _, ending := range request.Endings {
		if err := client.BeginTransaction(); err != nil {
			return err
		}
		record := &kgo.Record{Topic: request.Topic, Value: []byte(ending)}
		if err := client.ProduceSync(ctx, record).FirstErr(); err != nil {
			return err
		}
		if ending == "fence" {
			successor, err := kgo.NewClient(client.Opts()...)
			if err != nil {
				return err
			}
			defer successor.Close()
			if _, _, err := successor.ProducerID(ctx); err != nil {
				return err
			}
		}
		if err := client.EndTransaction(ctx, ending != "abort"); err != nil {
			return err
		}
	}
	return nil
}

func share(client *kgo.Client, request driver.Request) ([]driver.Record, error) {
	statuses := map[string]kgo.AckStatus{"release": kgo.AckRelease, "reject": kgo.AckReject, "renew": kgo.AckRenew}
	records, err := pollEach(client, request.Count, func(record *kgo.Record) error {
		if !request.Explicit || record.DeliveryCount() > 1 {
			return nil
		}
		record.Ack(statuses[string(record.Value)])
		return client.FlushAcks(ctx)
	})
	// Each poll accepts what is left of the previous one.
	client.MarkAcks(kgo.AckAccept)
	return records, err
}

func poll(client *kgo.Client, count int) ([]driver.Record, error) {
	return pollEach(client, count, func(*kgo.Record) error { return nil })
}

func pollEach(client *kgo.Client, count int, visit func(*kgo.Record) error) (records []driver.Record, err error) {
	for len(records) < count {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		for _, record := range fetches.Records() {
			if err := visit(record); err != nil {
				return nil, err
			}
			headers := []driver.Header{}
			for _, header := range record.Headers {
				headers = append(headers, driver.Header{Name: header.Key, Value: driver.Text(header.Value)})
			}
			records = append(records, driver.Record{
				Partition: record.Partition,
				Offset:    record.Offset,
				Key:       driver.Text(record.Key),
				Value:     driver.Text(record.Value),
				Headers:   headers,
				Timestamp: record.Timestamp.UnixMilli(),
			})
		}
	}
	return records, nil
}

func newApplication(request driver.Request) (application driver.Application, err error) {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(request.Brokers...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ConsumeTopics(request.Topic),
		kgo.ConsumerGroup(request.Group),
	)
	application.Send = func(partition int32, value []byte) error {
		return client.ProduceSync(ctx, &kgo.Record{Topic: request.Topic, Partition: partition, Value: value}).FirstErr()
	}
	application.Consume = func(onValue func([]byte)) error {
		fetches := client.PollFetches(ctx)
		fetches.EachRecord(func(record *kgo.Record) { onValue(record.Value) })
		return fetches.Err()
	}
	return application, err
}
