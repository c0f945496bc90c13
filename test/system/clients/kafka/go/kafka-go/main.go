// The driver for segmentio/kafka-go.
package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"example.com/proglog-kafka-drivers/internal/driver"
	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl/plain"
)

var ctx = context.Background()

func main() {
	driver.Serve(perform, newApplication)
}

func perform(request driver.Request) (response driver.Response, err error) {
	// Writers and administrative calls use a transport, and readers use a dialer.
	dialer, err := newDialer(request)
	if err != nil {
		return response, err
	}
	transport := &kafka.Transport{ClientID: dialer.ClientID, TLS: dialer.TLS, SASL: dialer.SASLMechanism}
	defer transport.CloseIdleConnections()
	client := &kafka.Client{Addr: kafka.TCP(request.Brokers...), Transport: transport}

	switch request.Operation {
	case "create":
		err = create(client, request)
	case "produce":
		response.Offset, err = produce(client, request)
	case "assign":
		response.Records, err = readPartition(dialer, request)
	case "group":
		response.Records, err = readInGroup(dialer, request)
	case "time":
		response.Offset, err = findOffset(dialer, request)
	default:
		err = fmt.Errorf("unknown operation %q", request.Operation)
	}
	return response, err
}

func newDialer(request driver.Request) (_ *kafka.Dialer, err error) {
	dialer := *kafka.DefaultDialer
	dialer.ClientID = request.ClientID
	if security := request.Security; security != nil {
		if dialer.TLS, err = security.TLS(); err != nil {
			return nil, err
		}
		if security.Mechanism == "PLAIN" {
			dialer.SASLMechanism = plain.Mechanism{Username: "token", Password: security.Token}
		}
	}
	return &dialer, nil
}

func create(client *kafka.Client, request driver.Request) error {
	topic := kafka.TopicConfig{Topic: request.Topic, NumPartitions: int(request.Partitions), ReplicationFactor: -1}
	response, err := client.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{topic}})
	if err != nil {
		return err
	}
	return response.Errors[request.Topic]
}

func produce(client *kafka.Client, request driver.Request) (firstOffset int64, err error) {
	var first sync.Once
	writer := &kafka.Writer{
		Addr:      client.Addr,
		Transport: client.Transport,
		Topic:     request.Topic,
		// By default, the writer waits for no acknowledgement, and so learns neither offsets nor errors.
		RequiredAcks: kafka.RequireAll,
		Balancer:     kafka.BalancerFunc(func(message kafka.Message, _ ...int) int { return message.WriterData.(int) }),
		Completion: func(messages []kafka.Message, _ error) {
			first.Do(func() { firstOffset = messages[0].Offset })
		},
	}
	if request.Batching == "single" {
		writer.BatchSize, writer.BatchTimeout = len(request.Records), 10*time.Second
	}
	if request.Compression != "" {
		if err := writer.Compression.UnmarshalText([]byte(request.Compression)); err != nil {
			return 0, err
		}
	}
	messages := make([]kafka.Message, len(request.Records))
	for i, record := range request.Records {
		message := kafka.Message{Key: driver.Bytes(record.Key), Value: driver.Bytes(record.Value), WriterData: int(record.Partition)}
		if record.Timestamp != 0 {
			message.Time = time.UnixMilli(record.Timestamp)
		}
		for _, header := range record.Headers {
			message.Headers = append(message.Headers, kafka.Header{Key: header.Name, Value: driver.Bytes(header.Value)})
		}
		messages[i] = message
	}
	err = writer.WriteMessages(ctx, messages...)
	if failures, ok := errors.AsType[kafka.WriteErrors](err); ok {
		err = errors.Join(failures...)
	}
	err = errors.Join(err, writer.Close())
	return firstOffset, err
}

func readPartition(dialer *kafka.Dialer, request driver.Request) ([]driver.Record, error) {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: request.Brokers, Dialer: dialer, Topic: request.Topic})
	// Close waits for the current Fetch, which takes ten seconds at the end of a partition.
	defer func() { go reader.Close() }()
	if err := reader.SetOffset(request.Offset); err != nil {
		return nil, err
	}
	return read(reader, request.Count)
}

func readInGroup(dialer *kafka.Dialer, request driver.Request) ([]driver.Record, error) {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: request.Brokers,
		Dialer:  dialer,
		Topic:   request.Topic,
		GroupID: request.Group,
		// The member leaves only after its current Fetch.
		MaxWait: 2 * time.Second,
	})
	records, err := read(reader, request.Count)
	return records, errors.Join(err, reader.Close())
}

// read commits each record if the reader is in a group.
func read(reader *kafka.Reader, count int) (records []driver.Record, err error) {
	for len(records) < count {
		message, err := reader.ReadMessage(ctx)
		if err != nil {
			return nil, err
		}
		headers := []driver.Header{}
		for _, header := range message.Headers {
			headers = append(headers, driver.Header{Name: header.Key, Value: driver.Text(header.Value)})
		}
		records = append(records, driver.Record{
			Partition: int32(message.Partition),
			Offset:    message.Offset,
			Key:       driver.Text(message.Key),
			Value:     driver.Text(message.Value),
			Headers:   headers,
			Timestamp: message.Time.UnixMilli(),
		})
	}
	return records, nil
}

func findOffset(dialer *kafka.Dialer, request driver.Request) (int64, error) {
	connection, err := dialer.DialLeader(ctx, "tcp", request.Brokers[0], request.Topic, 0)
	if err != nil {
		return 0, err
	}
	defer connection.Close()
	return connection.ReadOffset(time.UnixMilli(request.Timestamp))
}

func newApplication(request driver.Request) (application driver.Application, err error) {
	writer := &kafka.Writer{
		Addr:         kafka.TCP(request.Brokers...),
		Transport:    &kafka.Transport{},
		Topic:        request.Topic,
		RequiredAcks: kafka.RequireAll,
		Balancer:     kafka.BalancerFunc(func(message kafka.Message, _ ...int) int { return message.WriterData.(int) }),
		// By default, each write waits a second for more records.
		BatchSize: 1,
	}
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: request.Brokers, Topic: request.Topic, GroupID: request.Group})
	application.Send = func(partition int32, value []byte) error {
		return writer.WriteMessages(ctx, kafka.Message{Value: value, WriterData: int(partition)})
	}
	application.Consume = func(onValue func([]byte)) error {
		// ReadMessage would drop a record whose commit fails.
		message, err := reader.FetchMessage(ctx)
		if err != nil {
			return err
		}
		onValue(message.Value)
		return reader.CommitMessages(ctx, message)
	}
	return application, nil
}
