package proglog

import (
	"encoding/json"
	"errors"
	"fmt"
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

func TestATypedValueThatWouldChangeIsRefused(t *testing.T) {
	type stamped struct {
		time.Time
		Days int
	}
	for place, err := range map[string]error{
		"value.dryRun ":    encodingError(struct{ dryRun bool }{true}),
		"value.Days ":      encodingError(stamped{time.Now(), 3}),
		"value.Action ":    encodingError(struct{ Action any }{struct{ User int }{7}}),
		"value.Bytes ":     encodingError(struct{ Bytes any }{[]byte("secret")}),
		"value[...] ":      encodingError(map[string]any{"secret": int64(1<<53 + 1)}),
		"value[1] ":        encodingError([]string{"", "secret\xff"}),
		"could not decode": encodingError(struct{ Wait fmt.Stringer }{time.Second}),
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
		unset      int
	}
	for at, err := range []error{
		encodingError(job{base: base{1}, Tags: []string{}, Cache: "x", Raw: []byte(`{"a": 1}`), Next: &job{}}),
		encodingError(map[string]any{"n": 1, "f": float32(0.1), "list": []string{"a"}, "none": nil, "map": map[string]int{"a": 1}}),
		encodingError(map[time.Time][]byte{time.Now(): {0xff}}),
		encodingError(time.Now()),
		encodingError(big.NewInt(7)),
		encodingError(net.IP{127, 0, 0, 1}),
		encodingError[*job](nil),
	} {
		if err != nil {
			t.Errorf("value %d: %v", at, err)
		}
	}
}
