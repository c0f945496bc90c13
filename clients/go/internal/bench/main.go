// This program is the Go entrant of bench/append-all.ts. It appends each line of a file, as `proglog produce` does.
//
//	bench URL FILE all|async
package main

import (
	"bufio"
	"context"
	"errors"
	"log"
	"os"

	"example.com/proglog"
)

func main() {
	if err := run(os.Args[1], os.Args[2], os.Args[3] == "async"); err != nil {
		log.Fatal(err)
	}
}

func run(url, path string, isAsync bool) (err error) {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	client, err := proglog.Connect(url)
	if err != nil {
		return err
	}
	ctx, topic, lines := context.Background(), client.Topic("default"), bufio.NewScanner(file)
	lines.Buffer(make([]byte, 1<<20), 1<<20)
	if isAsync {
		for err == nil && lines.Scan() {
			_, err = topic.AppendAsync(ctx, proglog.Record{Value: lines.Bytes()})
		}
	} else {
		_, err = topic.AppendAll(ctx, func(yield func(proglog.Record) bool) {
			for lines.Scan() && yield(proglog.Record{Value: lines.Bytes()}) {
			}
		})
	}
	return errors.Join(err, lines.Err(), client.Close())
}
