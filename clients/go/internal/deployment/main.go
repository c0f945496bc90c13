// Command deployment is the Go worker of test/system/e2e/deployment, where fleet.ts describes its arguments.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"example.com/proglog"
)

var url, version, runsPath = os.Args[1], os.Args[2], os.Args[3]

type order struct {
	ID      int    `json:"id"`
	Kind    string `json:"kind"`
	Outcome string `json:"outcome"`
}

func (o order) Validate() error {
	if version == "old" && o.Kind != "mail" {
		return fmt.Errorf("unknown kind %q", o.Kind)
	}
	return nil
}

func main() {
	stopping, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	runs, err := os.OpenFile(runsPath, os.O_WRONLY|os.O_APPEND, 0)
	check(err)
	self, err := os.FindProcess(os.Getpid())
	check(err)
	client, err := proglog.Connect(url)
	check(err)

	handle := func(_ context.Context, job proglog.Job[order]) error {
		_, err := fmt.Fprintln(runs, "go", version, job.Value.ID)
		check(err)
		if job.Value.Outcome == "kill" {
			check(self.Kill())
		}
		if job.Value.Outcome != "succeed" {
			return fmt.Errorf("order %d not found", job.Value.ID)
		}
		return nil
	}
	group := proglog.Typed[order](client.Topic("jobs")).Group("workers")
	ended := make(chan error, 1)
	go func() { ended <- group.Run(context.Background(), handle, proglog.RunOptions{Concurrency: 8}) }()
	select {
	case <-stopping.Done():
		check(client.Shutdown(context.Background()))
	case err := <-ended:
		log.Fatal("the worker has ended: ", err)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
