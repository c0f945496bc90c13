// Package cron turns cron expressions into the times of proglog's recurring jobs.
//
//	err := topic.Schedule(ctx, "report", cron.MustParse("0 3 * * *", "Europe/Berlin"), value)
package cron

import (
	"cmp"
	"fmt"
	"strings"
	"time"
	// Small container images have no time zone database.
	_ "time/tzdata"

	gocron "github.com/netresearch/go-cron"

	"example.com/proglog"
)

const (
	fiveFields = gocron.Minute | gocron.Hour | gocron.Dom | gocron.Month | gocron.Dow
	asInDebian = gocron.DowOrDom | gocron.StepWildcard | gocron.LenientSteps
	// February 29 falls on a given day of the week at least once in 40 years.
	searchYearsMax = 41
)

var nicknames = map[string]string{
	"@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@monthly": "0 0 1 * *", "@weekly": "0 0 * * 0",
	"@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@hourly": "0 * * * *",
}

// recurrence lets the library match readings of the local clock, which it gets as times in UTC. Changes of the zone's
// offset are handled here, because the libraries for all languages must agree on them.
type recurrence struct {
	clock gocron.Schedule
	zone  *time.Location
	// isFixed is true if neither the minute nor the hour starts with "*".
	isFixed    bool
	expression string
}

// Parse accepts an expression with the fields minute, hour, day of month, month and day of week, or a nickname such as
// "@daily", and the IANA name of a time zone, such as "Europe/Berlin". Its errors match [proglog.ErrInvalid].
//
// Daylight saving time is handled as in Debian's cron. If the minute or the hour starts with "*", every instant whose
// local time matches is an occurrence. Otherwise a skipped local time occurs at the end of the gap, and a repeated one
// only the first time.
func Parse(expression, timeZone string) (proglog.Recurrence, error) {
	zone, err := time.LoadLocation(timeZone)
	if err != nil || timeZone == "" || timeZone == "Local" {
		return nil, invalid("time zone", timeZone, "expected a name such as Europe/Berlin or UTC")
	}
	expression = strings.Join(strings.Fields(expression), " ")
	fields := strings.Fields(cmp.Or(nicknames[strings.ToLower(expression)], expression))
	if len(fields) != 5 {
		return nil, invalid("cron expression", expression, "expected five fields, as in 0 3 * * *")
	}
	// Debian's cron takes a field of days as unrestricted only if it starts with "*".
	fields[2], fields[4] = strings.ReplaceAll(fields[2], ",*", ",1-31"), strings.ReplaceAll(fields[4], ",*", ",0-6")
	parser := gocron.NewParser(fiveFields | asInDebian).WithMaxSearchYears(searchYearsMax)
	clock, err := parser.Parse("TZ=UTC " + strings.Join(fields, " "))
	if err != nil {
		return nil, invalid("cron expression", expression, err.Error())
	}
	if clock.Next(time.Now()).IsZero() {
		return nil, invalid("cron expression", expression, "it matches no date")
	}
	return recurrence{clock, zone, fields[0][0] != '*' && fields[1][0] != '*', expression}, nil
}

// MustParse is like [Parse], but panics if an argument is invalid.
func MustParse(expression, timeZone string) proglog.Recurrence {
	times, err := Parse(expression, timeZone)
	if err != nil {
		panic(err)
	}
	return times
}

func invalid(kind, value, problem string) error {
	return fmt.Errorf("proglog: %w: cannot use the %s %q: %s", proglog.ErrInvalid, kind, value, problem)
}

func (r recurrence) Definition() (expression, timeZone string) {
	return r.expression, r.zone.String()
}

func (r recurrence) Next(after time.Time) time.Time {
	from := after.In(r.zone)
	passed := reading(from)
	if start, _ := from.ZoneBounds(); r.isFixed && !start.IsZero() {
		// The clock may have been set back at start.
		passed = later(passed, reading(start.Add(-time.Second)))
	}
	// Each round covers a period in which the zone has one offset.
	for match := r.clock.Next(passed); !match.IsZero() && from.Year() <= after.Year()+searchYearsMax; {
		instant := later(from, from.Add(match.Sub(reading(from))))
		_, end := from.ZoneBounds()
		if !end.IsZero() && !end.After(from) {
			// ZoneBounds can end the last period of a leap year one day early.
			end = end.Add(24 * time.Hour)
		}
		if end.IsZero() || instant.Before(end) {
			return instant.Round(0)
		}
		if from = end; !r.isFixed {
			match = r.clock.Next(reading(from).Add(-time.Second))
		}
	}
	return time.Time{}
}

// reading returns what the local clock shows at t, as a time in UTC.
func reading(t time.Time) time.Time {
	_, offset := t.Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}

func later(one, other time.Time) time.Time {
	if one.After(other) {
		return one
	}
	return other
}
