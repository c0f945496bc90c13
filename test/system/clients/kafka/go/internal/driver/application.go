package driver

import (
	"strconv"
	"sync"
	"time"
)

const pause = 500 * time.Millisecond

// Event is a record that an application has sent or received, or an error that it got.
type Event struct {
	Topic string `json:"topic"`
	Kind  string `json:"kind"`
	Text  string `json:"text"`
	Time  int64  `json:"time"`
}

var (
	eventsMutex sync.Mutex
	events      []Event
)

// Application is what the operation "start" runs. Both functions are called repeatedly.
type Application struct {
	// Send waits for the result.
	Send    func(partition int32, value []byte) error
	Consume func(onValue func([]byte)) error
}

func (application Application) start(request Request) {
	note := func(kind, text string) {
		eventsMutex.Lock()
		defer eventsMutex.Unlock()
		events = append(events, Event{request.Topic, kind, text, time.Now().UnixMilli()})
	}
	go func() {
		for number := 0; ; number++ {
			value := strconv.Itoa(number)
			if err := application.Send(int32(number)%request.Partitions, []byte(value)); err != nil {
				note("producer error", err.Error())
			} else {
				note("sent", value)
			}
			time.Sleep(pause)
		}
	}()
	go func() {
		for {
			if err := application.Consume(func(value []byte) { note("received", string(value)) }); err != nil {
				note("consumer error", err.Error())
				time.Sleep(pause)
			}
		}
	}()
}

func takeEvents() (taken []Event) {
	eventsMutex.Lock()
	defer eventsMutex.Unlock()
	taken, events = events, nil
	return taken
}
