// Package proglogtest starts proglog servers for integration tests, and builds deliveries for unit tests of handlers.
package proglogtest

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"example.com/proglog"
)

const (
	startTimeMax = 2 * time.Minute
	stopTimeMax  = 10 * time.Second
)

var listening = regexp.MustCompile(`(?m)^listening on (\S+)\r?\n`)

// StartServer starts an empty server on a free port of 127.0.0.1, and returns its URL. The server is stopped and its
// data is removed when the test ends. The program is the one in the variable PROGLOG_BIN, or else proglog on the PATH.
// flags are further flags of "proglog serve". Other PROGLOG_ variables do not reach the server.
func StartServer(t testing.TB, flags ...string) string {
	t.Helper()
	dir := t.TempDir()
	output, err := os.Create(filepath.Join(dir, "server.log"))
	if err != nil {
		t.Fatalf("proglogtest: cannot create the server's log: %v", err)
	}
	defer output.Close()
	// The machine's own settings could make the server join a real cluster.
	config, data := filepath.Join(dir, "empty.toml"), filepath.Join(dir, "data")
	if err := os.WriteFile(config, nil, 0o600); err != nil {
		t.Fatalf("proglogtest: cannot create the server's configuration: %v", err)
	}
	args := append([]string{"serve", "--listen", "127.0.0.1:0", "--config", config, "--data-dir", data}, flags...)
	server := exec.Command(cmp.Or(os.Getenv("PROGLOG_BIN"), "proglog"), args...)
	server.Env = slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "PROGLOG_") })
	// The server stops if this process is killed.
	server.Env = append(server.Env, "PROGLOGTEST_OWNER_PID="+strconv.Itoa(os.Getpid()))
	server.Stderr = output
	if err := server.Start(); err != nil {
		t.Fatalf("proglogtest: cannot start a server: %v; put proglog on the PATH, or its path in PROGLOG_BIN", err)
	}
	exited := make(chan struct{})
	go func() {
		server.Wait()
		close(exited)
	}()
	t.Cleanup(func() { stop(server.Process, exited) })

	for problem, timeout := "", time.After(startTimeMax); ; {
		select {
		case <-exited:
			problem = "ended with " + server.ProcessState.String()
		case <-timeout:
			problem = "was not ready after " + startTimeMax.String()
		case <-time.After(10 * time.Millisecond):
		}
		printed, _ := os.ReadFile(output.Name())
		if problem != "" {
			t.Fatalf("proglogtest: the server %s:\n%s", problem, printed)
		}
		if match := listening.FindSubmatch(printed); match != nil {
			return "http://" + string(match[1])
		}
	}
}

// stop tries a signal first, because the program may be a launcher that has to pass it on.
func stop(server *os.Process, exited <-chan struct{}) {
	if interrupt(server, exited) == nil {
		select {
		case <-exited:
		case <-time.After(stopTimeMax):
		}
	}
	server.Kill()
	<-exited
}

// interrupt terminates the whole tree of processes on Windows, which has no signal that a launcher could pass on.
func interrupt(server *os.Process, exited <-chan struct{}) error {
	if runtime.GOOS != "windows" {
		return server.Signal(os.Interrupt)
	}
	select {
	case <-exited:
		// Another process may have its ID by now.
		return os.ErrProcessDone
	default:
		taskkill := filepath.Join(os.Getenv("SystemRoot"), "System32", "taskkill.exe")
		return exec.Command(taskkill, "/pid", strconv.Itoa(server.Pid), "/t", "/f").Run()
	}
}

// NewClient returns a client of a new server from [StartServer]. When the test ends, the client is closed and its
// handlers are canceled.
func NewClient(t testing.TB, options ...proglog.Option) *proglog.Client {
	t.Helper()
	client, err := proglog.Connect(StartServer(t), options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Shutdown(t.Context()) })
	return client
}

var deliveryCount atomic.Int64

// NewDelivery returns the first delivery of a record, without a server. Each one has its own offset and idempotency
// key. Change its fields as the test requires. [proglog.Tx.Given] supplies the records that the handler reads, and
// [proglog.Tx.Staged] shows what it has staged.
func NewDelivery(record proglog.Record) proglog.Delivery {
	offset := deliveryCount.Add(1) - 1
	stored := &proglog.StoredRecord{Record: record, Offset: offset, OriginalOffset: offset, Time: time.Now()}
	stored.ID, stored.Record.ID = record.ID, ""
	return proglog.Delivery{
		StoredRecord: stored, Attempt: 1, MaxAttempts: 5, Topic: "test", Group: "test", Tx: new(proglog.Tx),
	}
}

// NewJob is [NewDelivery] for a typed handler. The value is encoded and decoded, as it would be on its way to a worker.
func NewJob[T any](t testing.TB, value T) proglog.Job[T] {
	t.Helper()
	var codec proglog.TypedTopic[T]
	record, err := codec.Encode(value, proglog.Record{})
	if err != nil {
		t.Fatal(err)
	}
	job := proglog.Job[T]{Delivery: NewDelivery(record)}
	if job.Value, err = codec.Decode(job.StoredRecord); err != nil {
		t.Fatal(err)
	}
	return job
}
