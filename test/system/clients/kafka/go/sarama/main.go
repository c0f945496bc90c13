// The driver for sarama.
package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"example.com/proglog-kafka-drivers/internal/driver"
	"github.com/IBM/sarama"
)

func main() {
	driver.Serve(perform, newApplication)
}

func perform(request driver.Request) (response driver.Response, err error) {
	config, err := configure(request)
	if err != nil {
		return response, err
	}
	client, err := sarama.NewClient(request.Brokers, config)
	if err != nil {
		return response, err
	}
	defer client.Close()

	switch request.Operation {
	case "create":
		err = create(client, request)
	case "produce":
		response.Offset, err = produce(client, request)
	case "assign":
		response.Records, err = readPartition(client, request)
	case "group":
		response.Records, err = readInGroup(client, request)
	case "time":
		response.Offset, err = client.GetOffset(request.Topic, 0, request.Timestamp)
	case "transaction":
		err = transact(client, request)
	default:
		err = fmt.Errorf("unknown operation %q", request.Operation)
	}
	return response, err
}

type bearerToken string

func (token bearerToken) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(token)}, nil
}

func configure(request driver.Request) (config *sarama.Config, err error) {
	config = sarama.NewConfig()
	config.ClientID = request.ClientID
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Consumer.Return.Errors = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest

	if request.Committed {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	if request.Operation == "transaction" {
		config.Producer.Transaction.ID = request.ClientID
	}
	if request.Idempotent || request.Operation == "transaction" {
		config.Producer.Idempotent = true
		config.Producer.RequiredAcks = sarama.WaitForAll
		config.Net.MaxOpenRequests = 1
	}
	switch request.Batching {
	case "small":
		config.Producer.Flush.MaxMessages = 50
	case "single":
		config.Producer.Flush.Messages = len(request.Records)
		config.Producer.Flush.Frequency = 10 * time.Second
	}
	if request.Compression != "" {
		if err := config.Producer.Compression.UnmarshalText([]byte(request.Compression)); err != nil {
			return nil, err
		}
	}
	if security := request.Security; security != nil {
		config.Net.TLS.Enable = true
		if config.Net.TLS.Config, err = security.TLS(); err != nil {
			return nil, err
		}
		sasl := &config.Net.SASL
		sasl.Enable, sasl.Mechanism = security.Mechanism != "", sarama.SASLMechanism(security.Mechanism)
		sasl.User, sasl.Password, sasl.TokenProvider = "token", security.Token, bearerToken(security.Token)
	}
	return config, nil
}

func create(client sarama.Client, request driver.Request) error {
	admin, err := sarama.NewClusterAdminFromClient(client)
	if err != nil {
		return err
	}
	detail := &sarama.TopicDetail{NumPartitions: request.Partitions, ReplicationFactor: -1}
	return admin.CreateTopic(request.Topic, detail, false)
}

func produce(client sarama.Client, request driver.Request) (firstOffset int64, err error) {
	producer, err := sarama.NewSyncProducerFromClient(client)
	if err != nil {
		return 0, err
	}
	defer producer.Close()
	messages := make([]*sarama.ProducerMessage, len(request.Records))
	for i, record := range request.Records {
		message := &sarama.ProducerMessage{
			Topic:     request.Topic,
			Partition: record.Partition,
			Key:       sarama.ByteEncoder(driver.Bytes(record.Key)),
			Value:     sarama.ByteEncoder(driver.Bytes(record.Value)),
		}
		if record.Timestamp != 0 {
			message.Timestamp = time.UnixMilli(record.Timestamp)
		}
		for _, header := range record.Headers {
			message.Headers = append(message.Headers, sarama.RecordHeader{Key: []byte(header.Name), Value: driver.Bytes(header.Value)})
		}
		messages[i] = message
	}
	err = producer.SendMessages(messages)
	if failures, ok := errors.AsType[sarama.ProducerErrors](err); ok {
		return 0, failures[0]
	}
	return messages[0].Offset, err
}

func transact(client sarama.Client, request driver.Request) error {
	producer, err := sarama.NewSyncProducerFromClient(client)
	if err != nil {
		return err
	}
	defer producer.Close()
	for _, ending := range request.Endings {
		if err := producer.BeginTxn(); err != nil {
			return err
		}
		message := &sarama.ProducerMessage{Topic: request.Topic, Value: sarama.StringEncoder(ending)}
		if _, _, err := producer.SendMessage(message); err != nil {
			return err
		}
		if ending == "fence" {
			// The constructor requests the producer ID.
			successor, err := sarama.NewSyncProducer(request.Brokers, client.Config())
			if err != nil {
				return err
			}
			defer successor.Close()
		}
		end := producer.CommitTxn
		if ending == "abort" {
			end = producer.AbortTxn
		}
		if err := end(); err != nil {
			return err
		}
	}
	return nil
}

func readPartition(client sarama.Client, request driver.Request) (records []driver.Record, err error) {
	consumer, err := sarama.NewConsumerFromClient(client)
	if err != nil {
		return nil, err
	}
	partition, err := consumer.ConsumePartition(request.Topic, 0, request.Offset)
	if err != nil {
		return nil, err
	}
	defer partition.Close()
	for len(records) < request.Count {
		select {
		case message := <-partition.Messages():
			records = append(records, recordOf(message))
		case err := <-partition.Errors():
			return nil, err
		}
	}
	return records, nil
}

func readInGroup(client sarama.Client, request driver.Request) ([]driver.Record, error) {
	group, err := sarama.NewConsumerGroupFromClient(request.Group, client)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	handler := &collector{count: request.Count, stop: stop}
	// Consume returns after each rebalance, and commits the marked offsets before it does.
	for err == nil && ctx.Err() == nil {
		err = group.Consume(ctx, []string{request.Topic}, handler)
	}
	return handler.records, errors.Join(err, group.Close())
}

// collector gathers the records of all claims, and calls stop when it has enough.
type collector struct {
	count   int
	stop    func()
	mutex   sync.Mutex
	records []driver.Record
}

func (*collector) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*collector) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (c *collector) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		session.MarkMessage(message, "")
		c.mutex.Lock()
		c.records = append(c.records, recordOf(message))
		if len(c.records) >= c.count {
			c.stop()
		}
		c.mutex.Unlock()
	}
	return nil
}

func recordOf(message *sarama.ConsumerMessage) driver.Record {
	headers := []driver.Header{}
	for _, header := range message.Headers {
		headers = append(headers, driver.Header{Name: string(header.Key), Value: driver.Text(header.Value)})
	}
	return driver.Record{
		Partition: message.Partition,
		Offset:    message.Offset,
		Key:       driver.Text(message.Key),
		Value:     driver.Text(message.Value),
		Headers:   headers,
		Timestamp: message.Timestamp.UnixMilli(),
	}
}

func newApplication(request driver.Request) (application driver.Application, err error) {
	config, err := configure(request)
	if err != nil {
		return application, err
	}
	// This is the default, with which a consumer only logs the errors that it recovers from.
	config.Consumer.Return.Errors = false
	var producer sarama.SyncProducer
	application.Send = func(partition int32, value []byte) (err error) {
		if producer == nil {
			if producer, err = sarama.NewSyncProducer(request.Brokers, config); err != nil {
				return err
			}
		}
		message := &sarama.ProducerMessage{Topic: request.Topic, Partition: partition, Value: sarama.ByteEncoder(value)}
		_, _, err = producer.SendMessage(message)
		return err
	}
	var group sarama.ConsumerGroup
	application.Consume = func(onValue func([]byte)) (err error) {
		if group == nil {
			if group, err = sarama.NewConsumerGroup(request.Brokers, request.Group, config); err != nil {
				return err
			}
		}
		return group.Consume(context.Background(), []string{request.Topic}, valueHandler(onValue))
	}
	return application, nil
}

// valueHandler is called with the value of each record.
type valueHandler func([]byte)

func (valueHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (valueHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (onValue valueHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		onValue(message.Value)
		session.MarkMessage(message, "")
	}
	return nil
}
