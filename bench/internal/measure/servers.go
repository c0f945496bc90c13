package measure

import (
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Processes holds the process IDs of the servers under load.
type Processes []int

// Add parses process IDs that are separated by commas.
func (p *Processes) Add(list string) error {
	for text := range strings.SplitSeq(list, ",") {
		pid, err := strconv.Atoi(text)
		if err != nil {
			return err
		}
		*p = append(*p, pid)
	}
	return nil
}

// CPUSeconds returns the CPU time that the processes have used in total. It works on Linux only.
func (p Processes) CPUSeconds() (float64, error) {
	seconds := 0.0
	for _, pid := range p {
		// This is the clock that clock_getcpuclockid(3) returns on Linux. Unlike the counters in
		// /proc, it has a resolution of nanoseconds and includes threads that have exited.
		var used unix.Timespec
		if err := unix.ClockGettime(int32(^pid<<3|2), &used); err != nil {
			return 0, fmt.Errorf("cannot read the CPU time of process %d: %w", pid, err)
		}
		seconds += float64(used.Nano()) / 1e9
	}
	return seconds, nil
}
