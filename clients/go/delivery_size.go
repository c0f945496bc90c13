package proglog

import (
	"cmp"
	"sync"
	"time"
)

const (
	// A member asks for more records at once until they take about targetTime. What it has not begun after
	// slowTime goes back, so that no record waits for the work on another one.
	targetTime         = 120 * time.Millisecond
	slowTime           = 200 * time.Millisecond
	deliveryRecordsMax = 100
)

// tally counts what became of the records of one delivery. failed includes postponed records. wasted ones followed such
// a record of their key, and must be downloaded again.
type tally struct{ done, failed, wasted int }

// deliverySize adapts the number of records to ask for. A wasted record lowers it by more than a processed one raises it,
// so that fewer records are wasted than processed, however the keys and the failures are distributed.
type deliverySize struct {
	// batchSize is the choice of a batch handler, which does not depend on its speed, or 0.
	batchSize int
	mu        sync.Mutex
	value     float64
}

func newDeliverySize(batchSize int) *deliverySize {
	return &deliverySize{batchSize: batchSize, value: float64(max(batchSize, 1))}
}

func (s *deliverySize) get() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int(s.value)
}

// shrink is called when a slow handler has held up the rest of its delivery. If the size changed only when that handler
// ends, each free handler would take all of those records, begin one, and hold up the others again.
func (s *deliverySize) shrink(t tally) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.value = min(s.value, float64(cmp.Or(s.batchSize, t.done+t.failed+1)))
}

func (s *deliverySize) adapt(t tally, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	value := s.value - 2*float64(t.wasted)
	grown := value + float64(t.done) + float64(t.failed)/4
	switch {
	case s.batchSize > 0:
		value = grown
	case took > slowTime:
		value /= 2
	default:
		fitting := float64(t.done+t.failed) * float64(targetTime) / float64(max(took, time.Millisecond))
		value = max(value, min(grown, fitting))
	}
	s.value = max(1, min(value, float64(cmp.Or(s.batchSize, deliveryRecordsMax))))
}
