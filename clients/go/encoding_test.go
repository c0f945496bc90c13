package proglog

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"example.com/proglog/internal/pb"
)

func TestMurmur2MatchesKafka(t *testing.T) {
	for key, want := range map[string]int32{"21": -973932308, "foobar": -790332482, "abc": 479470107} {
		if got := int32(murmur2([]byte(key))); got != want {
			t.Errorf("murmur2(%q) = %d, want %d", key, got, want)
		}
	}
}

func TestCursorText(t *testing.T) {
	for _, text := range []string{"c5_0-9", "c1-2_3-z", "c-a--1x_7", "c-a--01x_7"} {
		if c := parseCursor(text); c == nil || c.String() != text {
			t.Errorf("parseCursor(%q) = %v", text, c)
		}
	}
	tooLong := "c" + strings.Repeat("-", 1025) + "1"
	for _, text := range []string{"", "c", "c1", "c1-", "c1-0", "1-2", "cA-1", "czzzzzzzzzzz-1", tooLong} {
		if parseCursor(text) != nil {
			t.Errorf("%q was accepted as a cursor", text)
		}
	}
}

func TestCursorMarksKeepTheirPosition(t *testing.T) {
	mark := cursorMark{base: &cursor{topicID: 7, positions: make([]position, 3)}}
	var marks []cursorMark
	for offset := range 1000 {
		mark.move(offset%3, uint64(offset), 0)
		marks = append(marks, mark)
	}
	for offset, mark := range marks {
		if got := mark.cursor().positions[offset%3].offset; got != uint64(offset) {
			t.Fatalf("mark %d has the offset %d", offset, got)
		}
	}
}

// This fails when the API gains a setting that the library lacks.
func TestEverySettingIsConverted(t *testing.T) {
	topic, group := TopicSettings{Partitioning: PartitionByClient}, GroupSettings{Order: OrderNone}
	for _, settings := range []any{&topic, &group} {
		fields := reflect.ValueOf(settings).Elem()
		for at := range fields.NumField() {
			if field := fields.Field(at); field.Kind() == reflect.Pointer {
				if field.Set(reflect.New(field.Type().Elem())); field.Elem().CanInt() {
					field.Elem().SetInt(int64(at + 1))
				}
			}
		}
	}
	ofTopic, _ := topic.encode()
	ofGroup, _ := group.encode()
	if !reflect.DeepEqual(decodeTopicSettings(ofTopic), topic) ||
		!reflect.DeepEqual(decodeGroupSettings(ofGroup), group) {
		t.Error("the settings changed in a round trip")
	}
	for _, encoded := range []proto.Message{ofTopic, ofGroup} {
		fields := encoded.ProtoReflect().Descriptor().Fields()
		for at := range fields.Len() {
			if !encoded.ProtoReflect().Has(fields.Get(at)) {
				t.Errorf("%s cannot be set", fields.Get(at).FullName())
			}
		}
	}
}

func TestARecordThatWasReadCanBeAppended(t *testing.T) {
	own := []*pb.Header{{Name: "empty"}, {Name: "null", IsNull: new(true)}}
	stamp := &pb.Header{Name: "proglog-writer", Value: []byte("ann")}
	read := decodeRecord(&pb.ConsumedRecord{Record: &pb.Record{Deletion: true, Headers: append(own[:2:2], stamp)}}, 0)
	// Kafka's clients show the stamp as a header.
	read.Headers = append(read.Headers, Header{stamp.Name, stamp.Value})
	encoded, _, refusal := read.encode()
	if refusal != nil {
		t.Fatal(refusal)
	}
	var got pb.Record
	tombstone := &pb.Record{Deletion: true, Erases: new(false), Headers: own}
	if err := proto.Unmarshal(encoded, &got); err != nil || !proto.Equal(&got, tombstone) {
		t.Errorf("the copy is %v, %v", &got, err)
	}
}

func TestACopyKeepsItsTimeToLive(t *testing.T) {
	for _, ttl := range []time.Duration{0, 1500 * time.Millisecond, ttlMax, Forever} {
		encoded, _, refusal := (&Record{Key: []byte("k"), TTL: ttl}).encode()
		var stored pb.Record
		if err := proto.Unmarshal(encoded, &stored); refusal != nil || err != nil {
			t.Fatal(refusal, err)
		}
		read := decodeRecord(&pb.ConsumedRecord{Record: &stored}, 0)
		copied, _, _ := read.encode()
		expires := ttl != 0 && ttl != Forever
		if read.TTL != ttl || read.ExpiryTime().IsZero() == expires || string(copied) != string(encoded) {
			t.Errorf("the TTL %v was read as %v, until %v", ttl, read.TTL, read.ExpiryTime())
		}
	}
}
