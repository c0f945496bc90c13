package driver

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go"
)

// Direct makes JetStream's direct gets that have several responses. It reuses its inboxes, because
// a new subscription costs the client more than a call costs the server.
type Direct struct {
	connection *nats.Conn
	subject    string
	inboxes    chan *nats.Subscription
}

// NewDirect subscribes to an inbox for each call in flight.
func (o Options) NewDirect(connection *nats.Conn) (Direct, error) {
	d := Direct{connection, "$JS.API.DIRECT.GET." + o.Topic, make(chan *nats.Subscription, o.Inflight)}
	for range o.Inflight {
		inbox, err := connection.SubscribeSync(connection.NewInbox())
		if err != nil {
			return d, err
		}
		d.inboxes <- inbox
	}
	return d, nil
}

// Batch makes one request, whose last response has a status.
func (d Direct) Batch(ctx context.Context, request []byte, visit func(value []byte)) error {
	inbox := <-d.inboxes
	defer func() { d.inboxes <- inbox }()
	if err := d.connection.PublishRequest(d.subject, inbox.Subject, request); err != nil {
		return err
	}
	for {
		message, err := inbox.NextMsgWithContext(ctx)
		if err != nil || message.Header.Get("Status") != "" {
			return err
		}
		visit(message.Data)
	}
}

// Pipeline asks for the last message of each subject in a request of its own, and then awaits all.
func (d Direct) Pipeline(ctx context.Context, subjects []string, visit func(value []byte)) error {
	inbox := <-d.inboxes
	defer func() { d.inboxes <- inbox }()
	for _, subject := range subjects {
		if err := d.connection.PublishRequest(d.subject+"."+subject, inbox.Subject, nil); err != nil {
			return err
		}
	}
	for range subjects {
		message, err := inbox.NextMsgWithContext(ctx)
		if err != nil {
			return err
		}
		if status := message.Header.Get("Status"); status != "" {
			return fmt.Errorf("a direct get has the status %s", status)
		}
		visit(message.Data)
	}
	return nil
}
