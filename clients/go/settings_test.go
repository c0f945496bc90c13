package proglog

import (
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"example.com/proglog/internal/pb"
)

// setAllFields gives every field a value that no other numeric field has.
func setAllFields(settings proto.Message) {
	message := settings.ProtoReflect()
	fields := message.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		switch field.Kind() {
		case protoreflect.BoolKind:
			message.Set(field, protoreflect.ValueOfBool(true))
		case protoreflect.StringKind:
			message.Set(field, protoreflect.ValueOfString("/"))
		case protoreflect.EnumKind:
			message.Set(field, protoreflect.ValueOfEnum(2))
		case protoreflect.Uint32Kind:
			message.Set(field, protoreflect.ValueOfUint32(uint32(field.Number())))
		case protoreflect.Uint64Kind:
			message.Set(field, protoreflect.ValueOfUint64(uint64(field.Number())))
		default:
			seconds := field.Message().Fields().ByName("seconds")
			message.Mutable(field).Message().Set(seconds, protoreflect.ValueOfInt64(int64(field.Number())))
		}
	}
}

func TestSettingsHaveEveryFieldOfTheAPI(t *testing.T) {
	topic, group := &pb.TopicSettings{}, &pb.GroupSettings{}
	setAllFields(topic)
	setAllFields(group)
	if got, err := decodeTopicSettings(topic).encode(); err != nil || !proto.Equal(got, topic) {
		t.Errorf("got %v (error %v), want %v", got, err, topic)
	}
	if got, err := decodeGroupSettings(group).encode(); err != nil || !proto.Equal(got, group) {
		t.Errorf("got %v (error %v), want %v", got, err, group)
	}
}
