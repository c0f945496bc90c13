package proglog

import (
	"bytes"
	"encoding/binary"
	"math"
	"strconv"
	"time"
)

const (
	partitionsMax = 1024
	anyPartition  = -1
	// A turn takes this part of the recent records, which count half after each second.
	turnPart = 1.0 / 64
	// In a topic with more partitions, a turn lasts for a whole batch, because each partition in use costs a producer.
	spreadPartitionsMax = 32
)

// turnLength decides how many records without a key one partition takes before the next one has its turn. A queue's
// limits are divided among its partitions, so every bulk must be spread evenly. Its turns therefore begin with single
// records, and grow with the rate of appends, so that a fast producer still sends large batches. In other topics,
// a turn lasts for a batch.
type turnLength struct {
	left, recent float64
	at           time.Time
}

func (t *turnLength) begin(l *layout, now time.Time) {
	t.recent, t.at = t.recent*math.Exp2(-now.Sub(t.at).Seconds()), now
	t.left = t.recent * turnPart
	if isLimited := l.mayHaveGroups || l.hasLimitedGroup; !isLimited || l.count > spreadPartitionsMax {
		t.left = math.Inf(1)
	}
}

func (t *turnLength) countRecord() {
	t.recent++
	t.left--
}

// layout describes the partitions of a topic. A topic that is not partitioned has the count 1 and no ID.
type layout struct {
	topicID uint64
	count   int
	isByKey bool
	// mayHaveGroups is true if the topic has a consumer group with a limit.
	mayHaveGroups bool
	// hasLimitedGroup is the same as of the latest acknowledgement, and needs the appender's lock.
	hasLimitedGroup bool
}

// layoutOf reads the metadata of the error PARTITION_REQUIRED. It returns nil for any other error.
func layoutOf(err *Error) *layout {
	if err == nil || err.Reason != ReasonPartitionRequired {
		return nil
	}
	id, _ := strconv.ParseUint(err.Metadata["topicId"], 10, 64)
	count, _ := strconv.Atoi(err.Metadata["partitionCount"])
	if count < 2 || count > partitionsMax {
		return nil
	}
	return &layout{id, count, err.Metadata["partitioning"] != "client", err.Metadata["mayHaveGroups"] != "", false}
}

// hasGrown reports whether a request was refused because partitions have been added since its topic had that ID.
// A read reports a split under a name of its own.
func hasGrown(err *Error) bool {
	return layoutOf(err) != nil && (err.Metadata["grownFrom"] != "" || err.Metadata["splitFrom"] != "")
}

// required is the error of a call that needs [Topic.Partition]. what continues "cannot".
func (l *layout) required(topic, what string) *Error {
	metadata := map[string]string{
		"topic": topic, "topicId": strconv.FormatUint(l.topicID, 10),
		"partitionCount": strconv.Itoa(l.count), "partitioning": "client",
	}
	if l.isByKey {
		metadata["partitioning"] = "key"
	}
	return refusal(ReasonPartitionRequired, metadata,
		"cannot %s: topic %q has %d partitions; select one with Topic.Partition", what, topic, l.count)
}

func (l *layout) missing(topic string, partition int) *Error {
	metadata := map[string]string{
		"topic": topic, "partition": strconv.Itoa(partition), "partitionCount": strconv.Itoa(l.count),
	}
	return refusal(ReasonTopicNotFound, metadata,
		"cannot use partition %d: the last partition of topic %q is %d", partition, topic, l.count-1)
}

// partitionName is the name by which requests address one partition.
func partitionName(topic string, partition int) string { return topic + "~" + strconv.Itoa(partition) }

// inChosenPartition calls use with the name of the handle's partition, or of the topic if it has chosen none.
func (t *Topic) inChosenPartition(use func(name string) *Error) *Error {
	if t.partition == anyPartition {
		return use(t.name)
	}
	err := use(partitionName(t.name, t.partition))
	// The only partition of a topic has the topic's own name.
	if err != nil && t.partition == 0 && err.Reason == ReasonTopicNotFound {
		return use(t.name)
	}
	return err
}

var streamStatePrefix = []byte("$stream/")

// partitionOf returns the partition of a record's key, or else that of its ID, or else anyPartition.
func partitionOf(key []byte, id string, count int) int {
	if len(key) == 0 {
		if id == "" {
			return anyPartition
		}
		return int(murmur2([]byte(id))&0x7fffffff) % count
	}
	// The state of an HTTP stream stays with the records of its stream.
	key, isState := bytes.CutPrefix(key, streamStatePrefix)
	if isState && bytes.HasPrefix(key, streamStatePrefix) {
		return anyPartition
	}
	return int(murmur2(key)&0x7fffffff) % count
}

// murmur2 is Austin Appleby's 32-bit MurmurHash2, with the seed that Kafka uses.
func murmur2(data []byte) uint32 {
	const seed, multiplier = 0x9747b28c, 0x5bd1e995
	hash := seed ^ uint32(len(data))
	for ; len(data) >= 4; data = data[4:] {
		word := binary.LittleEndian.Uint32(data) * multiplier
		hash = hash*multiplier ^ (word^word>>24)*multiplier
	}
	if len(data) > 0 {
		for at, b := range data {
			hash ^= uint32(b) << (8 * at)
		}
		hash *= multiplier
	}
	hash = (hash ^ hash>>13) * multiplier
	return hash ^ hash>>15
}
