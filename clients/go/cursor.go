package proglog

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// cursor is a position in all partitions of a topic. Its text is the same in all client libraries:
//
//	c POSITION - POSITION - ... - [TIME _] TOPIC_ID        POSITION = [OFFSET [_ CLEAN_OFFSET]]
//
// Numbers are in base 36. An empty position belongs to a partition that has not been read yet, which starts at TIME, or
// at its first record. A leading zero in TIME includes the transactions that were open then. A read of a single
// partition has one position and the ID of that partition.
type cursor struct {
	topicID   uint64
	positions []position
	timeUs    uint64
	// includesOpen makes the unread partitions start where a read from the end would have at that time.
	includesOpen bool
	// isBeforeSplit means that a parent may have passed records that its children have yet to deliver. The first OFFSET
	// then has a leading zero.
	isBeforeSplit bool
}

type position struct {
	partition           int
	isSet               bool
	offset, cleanOffset uint64
}

var pairPattern = regexp.MustCompile(`^([0-9a-z]{1,11})(?:_([0-9a-z]{1,11}))?$`)

var beforeSplitPattern = regexp.MustCompile(`^-*0[0-9a-z].*-`)

// parsePair returns how many numbers text has, or 0 if it is invalid.
func parsePair(text string) (first, second uint64, count int) {
	match := pairPattern.FindStringSubmatch(text)
	if match == nil {
		return 0, 0, 0
	}
	first, _ = strconv.ParseUint(match[1], 36, 64)
	second, _ = strconv.ParseUint("0"+match[2], 36, 64)
	if first >= numberLimit || second >= numberLimit {
		return 0, 0, 0
	}
	return first, second, 1 + min(len(match[2]), 1)
}

// parseCursor returns nil if text is not a cursor.
func parseCursor(text string) *cursor {
	text, ok := strings.CutPrefix(text, "c")
	parts := strings.SplitN(text, "-", partitionsMax+1)
	if !ok || len(parts) < 2 {
		return nil
	}
	c := &cursor{isBeforeSplit: beforeSplitPattern.MatchString(text)}
	for partition, part := range parts[:len(parts)-1] {
		offset, cleanOffset, count := parsePair(part)
		if count == 0 && part != "" {
			return nil
		}
		c.positions = append(c.positions, position{partition, count > 0, offset, cleanOffset})
	}
	first, second, count := parsePair(parts[len(parts)-1])
	if c.topicID = first; count == 2 {
		c.timeUs, c.topicID = first, second
		c.includesOpen = strings.HasPrefix(parts[len(parts)-1], "0")
	}
	// A request with the ID 0 would accept any topic.
	if c.topicID == 0 {
		return nil
	}
	return c
}

// CursorCovers reports whether a read with this cursor has passed the result of an append or of a commit. Use it to
// wait until a read model has a user's own write. The read must include all partitions of the record's topic. For a
// read of only the record's partition, set only Offset, because such a cursor does not name its partition.
func CursorCovers(cursor string, record Appended) (bool, error) {
	from, at := AfterCursor(cursor), record.Partition
	if from.err != nil {
		return false, from.err
	}
	if record.Offset < 0 || at < 0 {
		return false, invalid("cannot compare a cursor with offset %d of partition %d", record.Offset, at)
	}
	positions := from.cursor.positions
	if at >= len(positions) {
		return false, nil
	}
	holders := positions[at : at+1]
	if from.cursor.isBeforeSplit {
		// A split may have given the record to any later partition.
		holders = positions[at:]
	}
	return !slices.ContainsFunc(holders, func(p position) bool { return p.offset <= uint64(record.Offset) }), nil
}

func (c *cursor) String() string {
	text, hasUnread, needsMark := []byte("c"), false, c.isBeforeSplit
	for _, p := range c.positions {
		if p.isSet {
			if needsMark {
				text, needsMark = append(text, '0'), false
			}
			text = strconv.AppendUint(text, p.offset, 36)
			if p.cleanOffset != 0 || len(c.positions) == 1 {
				text = strconv.AppendUint(append(text, '_'), p.cleanOffset, 36)
			}
		}
		text, hasUnread = append(text, '-'), hasUnread || !p.isSet
	}
	if hasUnread && c.timeUs > 0 {
		if c.includesOpen {
			text = append(text, '0')
		}
		text = append(strconv.AppendUint(text, c.timeUs, 36), '_')
	}
	return string(strconv.AppendUint(text, c.topicID, 36))
}

// extended returns the cursor for a topic that has grown to this layout. After a split, a child continues at the
// position of its parent. Otherwise the new partitions have not been read.
func (c *cursor) extended(to *layout) *cursor {
	next := &cursor{topicID: to.topicID, positions: make([]position, to.count), isBeforeSplit: c.isBeforeSplit}
	for at := range next.positions {
		if to.isByKey || at < len(c.positions) {
			next.positions[at] = c.positions[at%len(c.positions)]
		}
	}
	if slices.ContainsFunc(c.positions, func(p position) bool { return !p.isSet }) {
		next.timeUs, next.includesOpen = c.timeUs, c.includesOpen
	}
	return next
}

// cursorMark is a cursor as a base and the changes since. Records share both, so a mark costs no copy.
type cursorMark struct {
	base    *cursor
	changes []position
}

func (m *cursorMark) move(partition int, offset, cleanOffset uint64) {
	if len(m.changes) == cap(m.changes) {
		m.base = m.cursor()
		m.changes = make([]position, 0, max(256, len(m.base.positions)))
	}
	m.changes = append(m.changes, position{partition, true, offset, cleanOffset})
}

// setBeforeSplit applies to the present position and to later ones.
func (m *cursorMark) setBeforeSplit(isBefore bool) {
	if isBefore != m.base.isBeforeSplit {
		*m = cursorMark{base: m.cursor()}
		m.base.isBeforeSplit = isBefore
	}
}

func (m cursorMark) cursor() *cursor {
	c := &cursor{m.base.topicID, slices.Clone(m.base.positions), m.base.timeUs, m.base.includesOpen, m.base.isBeforeSplit}
	for _, change := range m.changes {
		c.positions[change.partition] = change
	}
	return c
}

func (m cursorMark) String() string {
	if m.base == nil {
		return ""
	}
	return m.cursor().String()
}
