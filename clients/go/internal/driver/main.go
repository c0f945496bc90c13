// The driver translates the protocol of test/system/clients/scenarios/README.md into calls of the library's public API.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"log"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"example.com/proglog"
)

type object = map[string]any

// request has the fields of all operations.
type request struct {
	ID, Target, Call                                     int64
	Op, Client, Topic, Group, IfExists, Lifetime         string
	URLs, Keys                                           []string
	Token, Key, Fail                                     *string
	TimeoutMs, RetryAfterMs, IfNextOffset                *int64
	BlockMs                                              int64
	WaitForServer, IsTokenFunction, ReportsTaken, Follow bool
	Counts, AwaitsLeaseLoss                              bool
	Direct, From                                         json.RawMessage
	TLS                                                  *struct{ CAFile, CertFile, KeyFile string }
	Record                                               newRecord
	Records                                              []newRecord
	Partition                                            *int
	Splits                                               bool
	Limit, Concurrency, Total                            int
	Settings                                             settings
	keyFields
	jobFields
	controlFields
	transactionFields
}

type client struct {
	*proglog.Client
	token atomic.Pointer[string]
	logs  logs
}

var (
	clients, cancels, replies sync.Map
	callCount                 atomic.Int64
	outputLock                sync.Mutex
)

func emit(id int64, kind string, value any) {
	outputLock.Lock()
	defer outputLock.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(object{"id": id, kind: value}); err != nil {
		log.Fatal(err)
	}
}

func main() {
	for input := json.NewDecoder(os.Stdin); ; {
		r := &request{}
		if err := input.Decode(r); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		cancels.Store(r.ID, cancel)
		if r.Lifetime == "process" {
			ctx = processContext
		}
		go func() {
			defer cancel()
			defer cancels.Delete(r.ID)
			result, err := r.perform(ctx)
			if err == nil {
				emit(r.ID, "ok", result)
				return
			}
			failure := describeError(err)
			if count, ok := result["appendedCount"]; ok {
				failure["appendedCount"] = count
			}
			emit(r.ID, "error", failure)
		}()
	}
}

// ask emits the event of a callback, and waits for the runner's reply.
func (r *request) ask(ctx context.Context, tx *proglog.Tx, event object) (*request, error) {
	call, replied := callCount.Add(1), make(chan *request, 1)
	replies.Store(call, replied)
	event["call"] = call
	emit(r.ID, "event", event)
	reply := <-replied
	if read, err := r.useTx(ctx, tx, reply); err != nil {
		return nil, err
	} else if read != nil {
		return r.ask(ctx, tx, read)
	}
	if reply.AwaitsLeaseLoss {
		<-ctx.Done()
		if cause := context.Cause(ctx); cause != proglog.ErrLeaseLost {
			log.Fatalf("the handler's context ended with %v", cause)
		}
	}
	if reply.AwaitsCancel {
		<-ctx.Done()
		if cause, ok := errors.AsType[*proglog.JobCanceledError](context.Cause(ctx)); ok && reply.ReportsCancel {
			return r.ask(ctx, tx, object{"canceledJobs": cause.Jobs})
		}
		return nil, ctx.Err()
	}
	time.Sleep(time.Duration(reply.BlockMs) * time.Millisecond)
	return reply, reply.result()
}

func (r *request) connect() (err error) {
	c := &client{}
	c.token.Store(r.Token)
	options := []proglog.Option{
		proglog.WithLogger(slog.New(slog.NewTextHandler(&c.logs, nil))),
		proglog.WithMiddleware(mapped(r.Middleware, newMiddleware)...),
	}
	if r.IsTokenFunction {
		currentToken := func(context.Context) (string, error) { return *c.token.Load(), nil }
		options = append(options, proglog.WithTokenFunc(currentToken))
	} else if r.Token != nil {
		options = append(options, proglog.WithToken(*r.Token))
	}
	if r.TimeoutMs != nil {
		options = append(options, proglog.WithTimeout(*duration(r.TimeoutMs)))
	}
	if r.WaitForServer {
		options = append(options, proglog.WithWaitForServer())
	}
	var trusted []string
	if string(r.Direct) == "false" {
		options = append(options, proglog.WithoutDirectCalls())
	} else if json.Unmarshal(r.Direct, &trusted) == nil && trusted != nil {
		isTrusted := func(url string) bool { return slices.Contains(trusted, url) }
		options = append(options, proglog.WithTrustedLeaders(isTrusted))
	}
	if r.TLS != nil {
		authority, err := os.ReadFile(r.TLS.CAFile)
		if err != nil {
			return err
		}
		config := &tls.Config{RootCAs: x509.NewCertPool()}
		config.RootCAs.AppendCertsFromPEM(authority)
		if r.TLS.CertFile != "" {
			certificate, err := tls.LoadX509KeyPair(r.TLS.CertFile, r.TLS.KeyFile)
			if err != nil {
				return err
			}
			config.Certificates = []tls.Certificate{certificate}
		}
		options = append(options, proglog.WithTLS(config))
	}
	if c.Client, err = proglog.Connect(strings.Join(r.URLs, ","), options...); err == nil {
		clients.Store(r.Client, c)
	}
	return err
}

func (r *request) perform(ctx context.Context) (object, error) {
	switch r.Op {
	case "connect":
		return object{}, r.connect()
	case "census":
		return takeCensus()
	case "cancel":
		if cancel, ok := cancels.Load(r.Target); ok {
			cancel.(context.CancelFunc)()
		}
		return object{}, nil
	case "reply":
		if replied, ok := replies.LoadAndDelete(r.Call); ok {
			replied.(chan *request) <- r
		}
		return object{}, nil
	}
	found, ok := clients.Load(r.Client)
	if !ok {
		return nil, errors.New("no such client: " + r.Client)
	}
	c := found.(*client)
	topic := c.Topic(r.Topic)
	if r.Partition != nil {
		topic = topic.Partition(*r.Partition)
	}
	switch r.Op {
	case "setToken":
		c.token.Store(r.Token)
		return object{}, nil
	case "close":
		return object{}, c.Close()
	case "cancelDelayed":
		return r.changeJob(ctx, c.Topic(r.Topic).CancelDelayed)
	case "transaction":
		return r.runTransaction(ctx, c)
	case "others":
		return r.performOthers(ctx, c)
	case "logs":
		return object{"entries": c.logs.all()}, nil
	case "createQueue":
		options := proglog.QueueOptions{
			RetryFor: *duration(&r.RetryForMs), Partitions: r.Partitions, AfterDeadLetter: r.AfterDeadLetter,
			Lease: *duration(&r.LeaseMs), Retention: *duration(&r.RetentionMs), DecodeGrace: duration(r.DecodeGraceMs),
			MaxConcurrency: r.MaxConcurrency, MaxRate: r.MaxRate, RatePeriod: *duration(&r.RatePeriodMs),
		}
		_, err := c.CreateQueue(ctx, r.Topic, r.Group, options)
		return object{}, err
	}
	if strings.HasSuffix(r.Op, "Topic") || strings.HasSuffix(r.Op, "Group") || r.Op == "addPartitions" {
		return r.administer(ctx, topic)
	}
	return r.useRecords(ctx, topic)
}
