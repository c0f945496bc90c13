package proglog

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestACallGivesUpOnlyIfAnotherServerDoesBetter(t *testing.T) {
	const never, ms = time.Hour, time.Millisecond
	for name, c := range map[string]struct {
		a, b     time.Duration
		stale    string
		isUnsafe bool
		want     error
	}{
		"silent":          {a: never, b: ms, want: errSilent},
		"stale":           {a: ms, b: ms, stale: "a", want: errNotReady},
		"busy":            {a: 1400 * ms, b: ms},
		"slow link":       {a: 4000 * ms, b: 1500 * ms},
		"all silent":      {a: never, b: never},
		"other one stale": {a: never, b: ms, stale: "b"},
		"not repeatable":  {a: never, b: ms, isUnsafe: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			delays := map[string]time.Duration{"a": c.a, "b": c.b}
			h := &health{
				client: &Client{life: t.Context()}, urls: []string{"a", "b"}, records: map[string]*healthRecord{},
				probe: func(ctx context.Context, url string) bool { return sleep(ctx, delays[url]) && url != c.stale },
			}
			h.heard("a")
			ctx, stop := h.watch(t.Context(), "a", &call{isUnsafe: c.isUnsafe})
			defer stop()
			start := time.Now()
			sleep(ctx, time.Minute)
			if got := context.Cause(ctx); got != c.want || got != nil && time.Since(start) > 3*time.Second {
				t.Errorf("%s: got %v after %v, want %v", name, got, time.Since(start), c.want)
			}
			next, stop := h.watch(t.Context(), "a", &call{})
			defer stop()
			if isAvoided := next.Err() != nil; isAvoided != (c.want == errSilent) {
				t.Errorf("%s: the next call has the error %v", name, next.Err())
			}
		})
	}
}
