// A member of a share group, with franz-go's defaults. It runs until it is killed, and prints what it
// does with each record before the server learns of it. Its arguments are the servers and the topic,
// which is also the name of the group.
package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	brokers, topic := strings.Split(os.Args[1], ","), os.Args[2]
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumeTopics(topic), kgo.ShareGroup(topic))
	if err != nil {
		log.Fatal(err)
	}
	for {
		records := client.PollFetches(context.Background()).Records()
		for _, record := range records {
			report("got", record)
		}
		time.Sleep(rand.N(100 * time.Millisecond))
		for _, record := range records {
			if rand.N(50) == 0 {
				report("released", record)
				record.Ack(kgo.AckRelease)
			} else {
				report("accepted", record)
				record.Ack(kgo.AckAccept)
			}
		}
	}
}

func report(event string, record *kgo.Record) {
	fmt.Printf("%s %s %s %d %d\n", event, record.Key, record.Value, record.DeliveryCount(), time.Now().UnixMilli())
}
