package proglog_test

// The tests of the package cron are in this directory, so that only one test program has to be linked.

import (
	"encoding/json"
	"errors"
	"os"
	"testing"
	"time"

	"example.com/proglog"
	"example.com/proglog/cron"
)

func TestCronFollowsTheSharedVectors(t *testing.T) {
	var vectors []struct {
		Cron, Zone string
		After      time.Time
		Next       []time.Time
	}
	text, err := os.ReadFile("../../test/system/clients/scenarios/cron-vectors.json")
	if err := errors.Join(err, json.Unmarshal(text, &vectors)); err != nil || len(vectors) == 0 {
		t.Fatal("cannot read the vectors:", err)
	}
	for _, vector := range vectors {
		times, after := cron.MustParse(vector.Cron, vector.Zone), vector.After
		for _, want := range vector.Next {
			if got := times.Next(after); !got.Equal(want) {
				t.Errorf("%q in %s after %v: got %v instead of %v", vector.Cron, vector.Zone, after, got.UTC(), want)
			}
			after = want
		}
	}
}

// Go computes the periods of a zone from a rule in years that its table does not cover.
func TestANightlyJobOccursOnceOnEveryDay(t *testing.T) {
	for _, zone := range []string{"Europe/Berlin", "America/New_York", "Australia/Lord_Howe"} {
		times := cron.MustParse("15 2 * * *", zone)
		at := times.Next(time.Date(2040, 1, 1, 0, 0, 0, 1, time.UTC))
		for range 800 {
			want := time.Date(at.Year(), at.Month(), at.Day()+1, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
			if at = times.Next(at); at.Format(time.DateOnly) != want {
				t.Fatalf("in %s, got %v instead of a time on %s", zone, at, want)
			}
		}
	}
}

func TestCronRefusesWhatOtherProcessesWouldReadDifferently(t *testing.T) {
	for _, bad := range [][2]string{
		{"", "UTC"}, {"@every 1h", "UTC"}, {"0 0 3 * * *", "UTC"}, {"TZ=UTC 3 * * *", "UTC"}, {"H 3 * * *", "UTC"},
		{"0 0 30 2 *", "UTC"}, {"*/0 * * * *", "UTC"}, {"0 3 * * *", ""}, {"0 3 * * *", "Local"},
	} {
		if _, err := cron.Parse(bad[0], bad[1]); !errors.Is(err, proglog.ErrInvalid) {
			t.Errorf("Parse%q returned %v", bad, err)
		}
	}
}
