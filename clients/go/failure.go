package proglog

import (
	"fmt"
	"runtime"
	"strings"
)

const (
	// The server stores this many bytes of a failure's reason.
	reasonBytesMax = 1000
	causesMax      = 100
	stackFramesMax = 64
)

// panicError is the result of a handler that did not return.
type panicError struct {
	message string
	// stack has a line for each frame, starting with the innermost.
	stack string
}

func (p *panicError) Error() string { return p.message }

// newPanicError must be called by the deferred function that has recovered value.
func newPanicError(value any) *panicError {
	var callers [stackFramesMax]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers[:])])
	var lines []string
	for hasMore := true; hasMore; {
		var frame runtime.Frame
		if frame, hasMore = frames.Next(); !strings.HasPrefix(frame.Function, "runtime.") {
			lines = append(lines, fmt.Sprintf("%s (%s:%d)", frame.Function, frame.File, frame.Line))
		}
	}
	message := fmt.Sprint("panic: ", value)
	if value == nil {
		message = "the handler called runtime.Goexit"
	}
	return &panicError{message, strings.Join(lines, "\n")}
}

// failureReason has the error on its first line, followed by the frames of stack that fit. A long line loses its
// middle, because the root cause is at its end.
func failureReason(err error, stack string) string {
	const gap = " ... "
	reason := strings.ToValidUTF8(strings.ReplaceAll(strings.TrimSpace(describeCauses(err)), "\n", "; "), "?")
	if half := (reasonBytesMax - len(gap)) / 2; len(reason) > reasonBytesMax {
		reason = reason[:half] + gap + reason[len(reason)-half:]
	}
	for frame := range strings.SplitSeq(stack, "\n") {
		if frame == "" || len(reason)+1+len(frame) > reasonBytesMax {
			break
		}
		reason += "\n" + frame
	}
	return strings.ToValidUTF8(reason, "")
}

// describeCauses returns the first informative type among err and its causes, and their messages without repetitions.
func describeCauses(err error) string {
	kind, text := "", err.Error()
	for causes, at := []error{err}, 0; at < min(len(causes), causesMax); at++ {
		cause := causes[at]
		if cause == nil {
			continue
		}
		if message := cause.Error(); !strings.Contains(text, message) {
			text += ": " + message
		}
		name := fmt.Sprintf("%T", cause)
		origin, _, _ := strings.Cut(strings.TrimPrefix(name, "*"), ".")
		if kind == "" && origin != "errors" && origin != "fmt" && origin != "proglog" {
			kind = name + ": "
		}
		switch wrapper := cause.(type) {
		case interface{ Unwrap() error }:
			causes = append(causes, wrapper.Unwrap())
		case interface{ Unwrap() []error }:
			causes = append(causes, wrapper.Unwrap()...)
		}
	}
	return kind + text
}
