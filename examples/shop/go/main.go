package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"example.com/proglog"
	"example.com/proglog/cron"
	"example.com/proglog/otelproglog"
	"go.opentelemetry.io/otel/exporters/stdout/stdouttrace"
	"go.opentelemetry.io/otel/sdk/trace"
)

type Order struct {
	ID    int    `json:"id"`
	Email string `json:"email"`
}

func mail(ctx context.Context, job proglog.Job[Order]) error {
	request := must(http.NewRequestWithContext(ctx, "POST", os.Getenv("MAILER_URL"), bytes.NewReader(job.Record.Value)))
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	if response.Body.Close(); response.StatusCode/100 != 2 {
		return fmt.Errorf("cannot mail order %d: %s", job.Value.ID, response.Status)
	}
	return nil
}

func main() {
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	tracing := trace.NewTracerProvider(trace.WithSyncer(must(stdouttrace.New())))
	client := must(proglog.Connect(os.Getenv("PROGLOG_SERVER"), proglog.WithMiddleware(otelproglog.Middleware(tracing))))
	defer client.Close()
	orders := proglog.Typed[Order](must(client.CreateQueue(ctx, "orders", "mailer", proglog.QueueOptions{AfterDeadLetter: "continue"})))
	if len(os.Args) == 3 && os.Args[1] == "order" {
		ctx, span := tracing.Tracer("shop").Start(ctx, "checkout")
		defer span.End()
		for at := range must(strconv.Atoi(os.Args[2])) {
			must(orders.Append(ctx, Order{at + 1, "ann@example.com"}, proglog.Record{}))
		}
		return
	}
	go func() { must(0, orders.Schedule(ctx, "report", cron.MustParse("0 3 * * *", "UTC"), Order{})) }()
	must(0, orders.Group("mailer").Run(ctx, mail, proglog.RunOptions{Concurrency: 4, ShutdownTimeout: 10 * time.Second}))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
