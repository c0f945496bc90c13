package proglog

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"connectrpc.com/connect/v2"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"example.com/proglog/internal/pb"
)

// batch is the content of one ProduceRequest.
type batch struct {
	entries  []*entry
	size     int
	deadline time.Time
	reach    recordReach
	// mayBeAppended is true if any attempt had an unknown outcome. A later rejection does not change that.
	mayBeAppended bool
	// isGivenUp is true if its retries were stopped early.
	isGivenUp bool
}

// producer is an idempotent producer: the server appends a batch once, however often it is sent with the same epoch and
// sequence number. That leads to two rules:
//
//  1. A batch that may have been appended is retried only under its original number.
//  2. If such a batch is given up, its number is not used again, because the lost attempt may still arrive. The
//     producer closes its epoch instead, and opening the next one fences that attempt.
type producer struct {
	client  *Client
	topic   string
	topicID uint64
	id      string
	isOpen  bool
	// sequence is that of the oldest unacknowledged batch.
	epoch, sequence uint64
	// timeUs is the append time of the last batch of this epoch.
	timeUs int64
	window messageWindow
	// isStreamTooLarge is set once a proxy has refused a stream for its total size.
	isStreamTooLarge bool
}

func newProducer(c *Client, topic string, topicID uint64) *producer {
	window := messageWindow{size: windowBytesMin}
	return &producer{client: c, topic: topic, topicID: topicID, id: rand.Text(), window: window}
}

func (p *producer) open(deadline time.Time) *Error {
	if p.isOpen {
		return nil
	}
	var response pb.OpenProducerResponse
	err := p.client.transport.once(p.client.life, &call{
		method: "LogService/OpenProducer", leaderOf: p.topic, end: deadline,
		request: &pb.OpenProducerRequest{Topic: p.topic, ProducerId: p.id}, response: &response,
	})
	if err != nil {
		return err.withOutcome(false)
	}
	p.isOpen, p.epoch, p.sequence, p.timeUs = true, response.Epoch, 0, 0
	return nil
}

// request encodes the batch that follows the oldest unacknowledged one by ahead.
func (p *producer) request(b *batch, ahead int) *pb.ProduceRequest {
	request := &pb.ProduceRequest{
		Topic: p.topic, TopicId: p.topicID, CoversTopic: b.reach == allPartitions,
		Producer: &pb.Producer{Id: p.id, Epoch: p.epoch, Sequence: p.sequence + uint64(ahead)},
	}
	if c := b.entries[0].conditional; c != nil {
		request.ExpectedNextOffset = c.nextOffset
		request.UnchangedKeys, request.UnchangedSince = c.unchangedKeys, c.unchangedSince
		if c.topicID != 0 {
			request.TopicId = c.topicID
		}
	}
	// The records are already encoded, so they join the message as raw fields.
	message := request.ProtoReflect()
	number := message.Descriptor().Fields().ByName("records").Number()
	records, index := make([]byte, 0, b.size+4*len(b.entries)), uint32(0)
	for _, e := range b.entries {
		for record := range e.records {
			records = protowire.AppendBytes(protowire.AppendTag(records, number, protowire.BytesType), record.bytes)
			if o := record.options; o != nil {
				options := &pb.RecordOptions{Index: index, Id: o.Id, Due: o.Due}
				request.RecordOptions = append(request.RecordOptions, options)
			}
			index++
		}
	}
	message.SetUnknown(records)
	return request
}

// appended counts the oldest batch as appended.
func (p *producer) appended(response *pb.ProduceResponse) *Error {
	// Below feature level 8, a restored topic may know the epoch from an earlier topic of that name.
	if response.Duplicate && response.AppendTimeUnixUs < p.timeUs && len(response.DuplicateRecords) == 0 {
		return refusal(ReasonProducerUnknown, nil, "cannot append: the topic was replaced")
	}
	p.timeUs = response.AppendTimeUnixUs
	p.sequence++
	return nil
}

// retry calls try until it succeeds, its error is final, the deadline is near, or givesUp returns true before a retry.
func (p *producer) retry(deadline time.Time, try func() *Error, givesUp func(*Error) bool) (isGivenUp bool, _ *Error) {
	var delays backoff
	var reported *Error
	for {
		err := try()
		if err == nil {
			return false, nil
		}
		reported = err.after(reported)
		delay := delays.next()
		if !err.Retryable || time.Until(deadline) < delay {
			return false, reported
		}
		if !sleep(p.client.life, delay) {
			return false, closedError()
		}
		if givesUp(err) {
			return true, err
		}
	}
}

// deliver sends the oldest unacknowledged batch until it is appended or rejected, or its deadline has passed.
func (p *producer) deliver(b *batch, givesUp func(*Error) bool) (*pb.ProduceResponse, *Error) {
	response := &pb.ProduceResponse{}
	send := func() *Error {
		if err := p.open(b.deadline); err != nil {
			return err
		}
		c := &call{
			method: "LogService/Produce", leaderOf: p.topic, end: b.deadline,
			request: p.request(b, 0), response: response,
		}
		if err := p.client.transport.once(p.client.life, c); err != nil {
			b.mayBeAppended = b.mayBeAppended || err.MayBeDone
			return err
		}
		return p.appended(response)
	}
	var err *Error
	b.isGivenUp, err = p.retry(b.deadline, func() *Error { return p.reopening(b, send) }, givesUp)
	if err == nil {
		return response, nil
	}
	if b.mayBeAppended {
		p.isOpen = false
	}
	// The server recognizes a retry before it checks conditions, so a failed condition proves that no attempt
	// succeeded. A topic that has grown says so explicitly.
	isNeverStored := err.Reason.isFailedCondition() || err.Metadata["stored"] == "no"
	return nil, err.withOutcome(b.mayBeAppended && !isNeverStored)
}

// reopening calls send again in a new epoch for as long as the topic does not know the producer, until the batch's
// deadline. The first repetition has no delay, because a topic normally forgets only a producer that was idle.
func (p *producer) reopening(b *batch, send func() *Error) *Error {
	var delays backoff
	for delay := time.Duration(0); ; delay = delays.next() {
		err := send()
		// No other client has this ID, so only a restored topic can have fenced it.
		isForgotten := err != nil && (err.Reason == ReasonProducerFenced || err.Reason.isProducerOutOfStep())
		if !isForgotten || b.mayBeAppended {
			return err
		}
		p.isOpen = false
		if time.Until(b.deadline) < delay {
			return err
		}
		if !sleep(p.client.life, delay) {
			return closedError()
		}
	}
}

// stream sends several batches at once, so that the server does not idle between them. It returns those that were not
// acknowledged, for deliver to retry.
func (p *producer) stream(round []*batch, acknowledge func(*batch, *pb.ProduceResponse)) []*batch {
	t, deadline := p.client.transport, round[0].deadline
	if p.open(deadline) != nil || t.isHTTP1.Load() || p.isStreamTooLarge {
		return round
	}
	size := 0
	for _, b := range round {
		size += b.size
	}
	c := &call{method: "LogService/ProduceStream", leaderOf: p.topic, end: deadline}
	// No attempt has appended this many batches at the end of the round.
	rejected := len(round)
	perMessage := p.window.batchCount()
	send := func(ctx context.Context, stub *connect.Client) (err error) {
		count := len(round)
		defer func() {
			if wire, ok := sentError(ctx, err); ok {
				rejected = min(rejected, p.countRejected(serverError(wire), count-len(round), round))
			}
		}()
		stream, err := stub.CallClientStream(ctx, c.spec(connect.StreamTypeBidi))
		if err != nil {
			return err
		}
		sent := make(chan struct{})
		go func(sender producer, round []*batch) {
			defer close(sent)
			defer stream.CloseSend()
			for ahead := 0; ahead < len(round); ahead += perMessage {
				batches := round[ahead:min(ahead+perMessage, len(round))]
				body, err := proto.Marshal(sender.streamRequest(ahead, batches...))
				// Receive reports why the stream has ended.
				if err != nil || stream.Send(frame(body)) != nil {
					return
				}
			}
		}(*p, round)
		defer func() {
			stream.Close()
			<-sent
		}()
		for {
			var body frame
			err := stream.Receive(&body)
			if errors.Is(err, io.EOF) && len(round) == 0 {
				return nil
			}
			var response pb.ProduceStreamResponse
			if err == nil {
				err = proto.Unmarshal(body, &response)
			}
			if err != nil {
				return err
			}
			acknowledgements := response.Acknowledgements[:min(len(response.Acknowledgements), len(round))]
			for _, acknowledgement := range acknowledgements {
				if err := p.appended(acknowledgement); err != nil {
					return err
				}
				acknowledge(round[0], acknowledgement)
				round = round[1:]
			}
		}
	}
	began, messages := time.Now(), (len(round)+perMessage-1)/perMessage
	err := t.attempt(p.client.life, c, size, send)
	p.window.streamed(size, messages, time.Since(began), err != nil)
	// Such a proxy may have passed on the first batches.
	p.isStreamTooLarge = err != nil && err.Metadata["httpStatus"] == strconv.Itoa(http.StatusRequestEntityTooLarge)
	if err == nil || err.MayBeDone || p.isStreamTooLarge {
		rejected = 0
	} else if rejected >= len(round) {
		// The first of the rest was rejected, so none was appended. The next epoch fences those still in flight.
		p.isOpen = false
		return round
	}
	for _, b := range round[:len(round)-rejected] {
		b.mayBeAppended = true
	}
	return round
}

func (p *producer) streamRequest(ahead int, batches ...*batch) *pb.ProduceStreamRequest {
	message := &pb.ProduceStreamRequest{}
	for at, b := range batches {
		message.Batches = append(message.Batches, p.request(b, ahead+at))
	}
	return message
}

// countRejected returns how many batches at the end of rest were certainly not appended by a stream that ended with
// err.
func (p *producer) countRejected(err *Error, acknowledged int, rest []*batch) int {
	if rejectsBatch(err, acknowledged) {
		return len(rest)
	}
	// The server stops reading at the first message that exceeds its limit.
	if limit, _ := strconv.Atoi(err.Metadata["requestBytesMax"]); err.Reason == ReasonRequestTooLarge && limit > 0 {
		for ahead, b := range rest {
			if proto.Size(p.streamRequest(ahead, b)) > limit {
				return len(rest) - ahead
			}
		}
	}
	return 0
}

// rejectsBatch reports whether the error that ended a stream proves that the batch with this number was not appended.
// An error about the stream itself, such as an expired token, leaves the batches in flight undecided.
func rejectsBatch(err *Error, number int) bool {
	if text, ok := err.Metadata["batchNumber"]; ok {
		return !err.MayBeDone && text == strconv.Itoa(number)
	}
	return !err.MayBeDone && number == 0 && err.Reason.outdatesLayout()
}
