package proglog

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"strings"
	"testing"
	"time"
)

func encodingError[T any](value T) error {
	_, err := TypedTopic[T]{}.Encode(value, Record{})
	return err
}

// day is stored without its time.
type day struct{ time.Time }

func (d day) MarshalJSON() ([]byte, error) { return d.UTC().Truncate(24 * time.Hour).MarshalJSON() }

func TestATypedValueThatWouldChangeIsRefused(t *testing.T) {
	type stamped struct {
		time.Time
		Days int
	}
	for place, err := range map[string]error{
		"value.dryRun ":      encodingError(struct{ dryRun bool }{true}),
		"value.Days ":        encodingError(stamped{time.Now(), 3}),
		"value.Action[...] ": encodingError(struct{ Action any }{struct{ User int64 }{1<<53 + 1}}),
		"value.Cause.s ":     encodingError(struct{ Cause any }{errors.New("secret")}),
		"value[...] ":        encodingError(map[string]any{"secret": int64(1<<53 + 1)}),
		"value[1] ":          encodingError([]string{"", "secret\xff"}),
		"could not decode":   encodingError(struct{ Wait fmt.Stringer }{time.Second}),
	} {
		if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), place) || strings.Contains(err.Error(), "secret") {
			t.Errorf("expected %q, got %v", place, err)
		}
	}
}

func TestATypedValueWithTheSameContentIsAccepted(t *testing.T) {
	type base struct{ ID int }
	type job struct {
		base
		Tags       []string `json:",omitempty"`
		Cache      string   `json:"-"`
		Raw, NoRaw json.RawMessage
		Next       *job
		local      int
	}
	for at, err := range []error{
		encodingError(job{base: base{1}, Tags: []string{}, Cache: "x", local: 1, Raw: []byte(`{"a": 1}`), Next: &job{}}),
		encodingError(map[string]any{"n": 1, "f": float32(0.1), "list": []string{"a"}, "none": nil, "map": map[string]int{"a": 1}}),
		encodingError(map[time.Time][]byte{time.Now(): {0xff}}),
		encodingError(time.Now()),
		encodingError(day{time.Now()}),
		encodingError(map[string]any{"at": time.Now(), "user": &base{7}, "bytes": []byte("a"), "counts": map[int]int{404: 1}}),
		encodingError([]any{json.RawMessage(`{"a": 1.50}`), json.Number("1.0"), net.IP{127, 0, 0, 1}, struct{}{}, []byte{}, time.Second, slog.LevelWarn}),
		encodingError(big.NewInt(7)),
		encodingError(net.IP{127, 0, 0, 1}),
		encodingError[*job](nil),
	} {
		if err != nil {
			t.Errorf("value %d: %v", at, err)
		}
	}
}
