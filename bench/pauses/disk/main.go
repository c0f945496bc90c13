//go:build linux

// Command disk runs a program, under its own process ID, as if its disk were slow.
//
//	disk DIR PROGRAM [ARGUMENT...]
//
// The files DIR/sync.delay and DIR/read.delay each hold a duration, and may be replaced at any time.
// Every sync or read of a file below DIR/data first waits that long, independently of other calls,
// and adds one byte to DIR/sync.count or DIR/read.count. While reads are delayed, those with RWF_NOWAIT fail.
//
// DIR/miss.delay and DIR/miss.count apply only to reads near a page that is not in the page cache.
// Those wait even with RWF_NOWAIT, as readahead does when the disk's queue is full. That needs Linux 6.5.
//
// A preloaded library would miss the system calls that Bun makes directly, so a seccomp filter
// passes them to a second process. That needs root and Linux 5.19.
package main

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// listenerFD is the descriptor on which the second process receives the calls.
const listenerFD = 3

const readaheadBytes = 256 << 10

var kinds = map[uint32]string{
	unix.SYS_FSYNC: "sync", unix.SYS_FDATASYNC: "sync",
	unix.SYS_PWRITE64: "write", unix.SYS_PWRITEV: "write", unix.SYS_PWRITEV2: "write",
	unix.SYS_PREAD64: "read", unix.SYS_PREADV: "read", unix.SYS_PREADV2: "read",
}

// notification is the kernel's struct seccomp_notif.
type notification struct {
	id                   uint64
	thread, _, number, _ uint32
	_                    uint64
	args                 [6]uint64
}

// response is the kernel's struct seccomp_notif_resp.
type response struct {
	id, _ uint64
	error int32
	flags uint32
}

func main() {
	switch {
	case len(os.Args) < 3:
		log.Fatal("usage: disk DIR PROGRAM [ARGUMENT...]")
	case os.Args[1] == "-supervise":
		supervise(os.Args[2])
	default:
		log.Fatal(execFiltered(os.Args[1], os.Args[2:]))
	}
}

// execFiltered replaces this process with the command. It returns only if that fails.
func execFiltered(dir string, command []string) error {
	const ret = unix.BPF_RET | unix.BPF_K
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}}
	for number := range kinds {
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: number, Jf: 1},
			unix.SockFilter{Code: ret, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	filter = append(filter, unix.SockFilter{Code: ret, K: unix.SECCOMP_RET_ALLOW})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}

	runtime.LockOSThread()
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER|unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV,
		uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("cannot install the seccomp filter: %w", errno)
	}
	supervisor := exec.Command("/proc/self/exe", "-supervise", dir)
	supervisor.ExtraFiles = []*os.File{os.NewFile(listener, "listener")}
	supervisor.Stderr = os.Stderr
	// Another thread starts the supervisor, which would otherwise inherit the filter.
	started := make(chan error)
	go func() { started <- supervisor.Start() }()
	if err := <-started; err != nil {
		return err
	}
	return unix.Exec(command[0], command, os.Environ())
}

// supervise delays the calls of the program, and returns when the program has exited.
func supervise(dir string) {
	for {
		events := []unix.PollFd{{Fd: listenerFD, Events: unix.POLLIN}}
		if _, err := unix.Poll(events, -1); err != nil {
			continue
		}
		if events[0].Revents&(unix.POLLHUP|unix.POLLNVAL) != 0 {
			return
		}
		var call notification
		if ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)) != 0 {
			continue
		}
		go func() {
			resume := answer(call, dir)
			for ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&resume)) == unix.EINTR {
			}
		}()
	}
}

// answer waits for as long as the disk would.
func answer(call notification, dir string) response {
	resume := response{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	kind := kindOf(call, dir)
	if kind == "" {
		return resume
	}
	stem, miss := filepath.Join(dir, kind), filepath.Join(dir, "miss")
	if kind == "read" && delayOf(miss) > 0 && reachesDisk(call) {
		delay(miss)
	}
	if call.number == unix.SYS_PREADV2 && call.args[5]&unix.RWF_NOWAIT != 0 && delayOf(stem) > 0 {
		return response{id: call.id, error: -int32(unix.EAGAIN)}
	}
	delay(stem)
	return resume
}

// reachesDisk reports whether a page is missing between a read's position and the end of its readahead.
func reachesDisk(call notification) bool {
	file, err := os.Open(fmt.Sprintf("/proc/%d/fd/%d", call.thread, call.args[0]))
	if err != nil {
		return true
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return true
	}
	page := uint64(os.Getpagesize())
	start := call.args[3] / page * page
	end := min(start+readaheadBytes, uint64(info.Size()))
	if end <= start {
		return false
	}
	var pages unix.Cachestat_t
	err = unix.Cachestat(uint(file.Fd()), &unix.CachestatRange{Off: start, Len: end - start}, &pages, 0)
	return err != nil || pages.Cache*page < end-start
}

// kindOf returns "sync", "read", or nothing for a call that does not wait for the disk.
func kindOf(call notification, dir string) string {
	path, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", call.thread, call.args[0]))
	if !strings.HasPrefix(path, filepath.Join(dir, "data")) {
		return ""
	}
	if kind := kinds[call.number]; kind != "write" {
		return kind
	}
	info, _ := os.ReadFile(fmt.Sprintf("/proc/%d/fdinfo/%d", call.thread, call.args[0]))
	var position, flags int64
	fmt.Sscanf(string(info), "pos: %d\nflags: %o", &position, &flags)
	if flags&unix.O_DSYNC == 0 {
		return ""
	}
	return "sync"
}

// delayOf returns a negative duration if none is set.
func delayOf(stem string) time.Duration {
	text, _ := os.ReadFile(stem + ".delay")
	duration, err := time.ParseDuration(string(text))
	if err != nil {
		return -1
	}
	return duration
}

func delay(stem string) {
	duration := delayOf(stem)
	if duration < 0 {
		return
	}
	if count, err := os.OpenFile(stem+".count", os.O_WRONLY|os.O_APPEND, 0); err == nil {
		count.WriteString(".")
		count.Close()
	}
	time.Sleep(duration)
}

func ioctl(request uintptr, argument unsafe.Pointer) unix.Errno {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, listenerFD, request, uintptr(argument))
	return errno
}
