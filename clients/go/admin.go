package proglog

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"reflect"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"example.com/proglog/internal/pb"
)

// TopicInfo describes a topic.
type TopicInfo struct {
	Name string
	// ID differs from that of any earlier topic with the same name.
	ID      uint64
	Created time.Time
	// Settings holds what was set for this topic. Effective includes the defaults.
	Settings, Effective TopicSettings
	// Partitions is set only by [Topic.Info]. A topic that is not partitioned has one.
	Partitions []PartitionInfo
}

// PartitionInfo describes one partition of a topic.
type PartitionInfo struct {
	// Status is nil if it is unknown. Problem then tells why.
	Status  *PartitionStatus
	Problem string
}

// PartitionStatus is the current state of a partition.
type PartitionStatus struct {
	FirstOffset, NextOffset, DiskBytes int64
	// Leader is the ID of the server that leads the partition, if one does.
	Leader string
	// KeyErasure is nil until a tombstone erases a key of the partition, unless [TopicSettings.EraseDeletedKeys] is true.
	KeyErasure *KeyErasure
	// Split is nil unless the partition's last split is unfinished.
	Split *SplitProgress
}

// SplitProgress tells what remains to be done for the split of a partition, which serves requests meanwhile.
type SplitProgress struct {
	// Pruning is true while the partition drops the jobs of other partitions. Deliveries wait for this.
	Pruning bool
	// AwaitedOutcomes counts the jobs and transactions that were running at the split, and whose outcomes have not
	// reached all partitions.
	AwaitedOutcomes int
	// PendingBytes is the size of the files that all replicas have yet to rewrite. It is nil if one has not reported it.
	PendingBytes *int64
}

func splitProgress(s *pb.SplitStatus) *SplitProgress {
	if s == nil {
		return nil
	}
	progress := &SplitProgress{s.Pruning, int(s.AwaitedOutcomes), new(int64)}
	for _, replica := range s.Replicas {
		if replica.PendingBytes == nil {
			progress.PendingBytes = nil
			break
		}
		*progress.PendingBytes += int64(*replica.PendingBytes)
	}
	return progress
}

// GroupInfo describes a consumer group. Its numbers are sums over all partitions.
type GroupInfo struct {
	Name    string
	Created time.Time
	// Settings holds what was set for this group. Effective includes the defaults.
	Settings, Effective GroupSettings
	// Lag is the number of records that the group still has to process, without dead letters.
	Lag int64
	// InFlight records are leased to members, and Waiting records await redelivery.
	InFlight, Waiting, DeadLetters int
	// Delayed is the number of records that are not due yet, or nil if it is unknown. They are not part of Lag.
	Delayed *int64
	// Incomplete is true if the numbers are lower bounds, for example because a partition has no leader.
	Incomplete bool
}

// admin makes an administrative call, unless its arguments are invalid.
func (c *Client) admin(ctx context.Context, invalid *Error, call *call) *Error {
	if invalid != nil {
		return invalid
	}
	ctx, done := until(ctx, c.life)
	defer done()
	return c.retrier(false).do(ctx, call)
}

func newCall(method string, request, response proto.Message) *call {
	return &call{method: method, request: request, response: response}
}

func maskOf(settings proto.Message, reset []string) *fieldmaskpb.FieldMask {
	if len(reset) == 0 {
		return nil
	}
	mask := &fieldmaskpb.FieldMask{Paths: slices.Clone(reset)}
	for field := range settings.ProtoReflect().Range {
		mask.Paths = append(mask.Paths, string(field.Name()))
	}
	return mask
}

// Create creates the topic. It fails with [ReasonTopicExists] if the topic exists. If that error has [Error.MayBeDone],
// an attempt of this call whose response was lost may have created it.
func (t *Topic) Create(ctx context.Context, settings TopicSettings) (TopicInfo, error) {
	var response pb.CreateTopicResponse
	encoded, err := settings.encode()
	request := &pb.CreateTopicRequest{Topic: t.name, Settings: encoded}
	c := newCall("TopicService/CreateTopic", request, &response)
	if err := t.client.admin(ctx, cmp.Or(t.checkWhole(), err), c); err != nil {
		return TopicInfo{}, err
	}
	return topicInfo(response.Topic), nil
}

// Ensure creates the topic unless it exists. An existing topic keeps its settings, and a warning is logged for each of
// the given ones that differs, such as the number of partitions.
func (t *Topic) Ensure(ctx context.Context, settings TopicSettings) error {
	if _, err := t.Create(ctx, settings); !errors.Is(err, ReasonTopicExists) {
		return err
	}
	if settings == (TopicSettings{}) {
		return nil
	}
	info, err := t.Info(ctx)
	if err != nil {
		t.client.logger.Warn("proglog: the topic already exists, and its settings cannot be compared",
			"topic", t.name, "error", err)
		return nil
	}
	// A topic with one partition does not report their number.
	info.Effective.Partitions = new(len(info.Partitions))
	wanted, present := reflect.ValueOf(settings), reflect.ValueOf(info.Effective)
	for at := range wanted.NumField() {
		if wanted.Field(at).IsZero() || present.Field(at).IsZero() {
			continue
		}
		given, kept := reflect.Indirect(wanted.Field(at)).Interface(), reflect.Indirect(present.Field(at)).Interface()
		if given != kept {
			t.client.logger.Warn("proglog: the topic already exists and keeps its setting",
				"topic", t.name, "setting", wanted.Type().Field(at).Name, "kept", kept, "given", given)
		}
	}
	return nil
}

// Info returns the settings of the topic and the state of its partitions.
func (t *Topic) Info(ctx context.Context) (TopicInfo, error) {
	var response pb.GetTopicResponse
	request := &pb.GetTopicRequest{Topic: t.name}
	if err := t.client.admin(ctx, t.checkWhole(), newCall("TopicService/GetTopic", request, &response)); err != nil {
		return TopicInfo{}, err.withOutcome(false)
	}
	if len(response.Partitions) == 0 {
		response.Partitions = []*pb.PartitionStatus{{Status: response.Status}}
	}
	info := topicInfo(response.Topic)
	for _, one := range response.Partitions {
		partition := PartitionInfo{Problem: one.Error}
		if s := one.Status; s != nil {
			partition.Status = &PartitionStatus{
				int64(s.FirstOffset), int64(s.NextOffset), int64(s.DiskBytes), s.Leader.GetServerId(),
				keyErasure(s.KeyErasure), splitProgress(s.Split),
			}
		}
		info.Partitions = append(info.Partitions, partition)
	}
	return info, nil
}

// Update changes the settings that are set. reset names settings that return to their defaults, as the API spells
// them, such as "retention_age".
func (t *Topic) Update(ctx context.Context, settings TopicSettings, reset ...string) (TopicInfo, error) {
	var response pb.UpdateTopicResponse
	encoded, err := settings.encode()
	request := &pb.UpdateTopicRequest{Topic: t.name, Settings: encoded, UpdateMask: maskOf(encoded, reset)}
	c := newCall("TopicService/UpdateTopic", request, &response)
	if err := t.client.admin(ctx, cmp.Or(t.checkWhole(), err), c); err != nil {
		return TopicInfo{}, err
	}
	return topicInfo(response.Topic), nil
}

// AddPartitions raises the number of partitions to total, unless the topic has that many. A topic that is partitioned
// by key, or has one partition, is split, so total must be a multiple of the present number. In a topic that is
// partitioned by client, later records of a key may go to another partition than its earlier ones. Pass 0 as
// partitioning, unless a topic with one partition is to get [PartitionByClient], or has Kafka producers.
func (t *Topic) AddPartitions(ctx context.Context, total int, partitioning Partitioning) error {
	if total < 1 || total > partitionsMax {
		return invalid("cannot use %d as the number of partitions: expected 1 to %d", total, partitionsMax)
	}
	request := &pb.AddPartitionsRequest{
		Topic: t.name, Partitions: uint32(total), Partitioning: pb.Partitioning(partitioning),
	}
	c := newCall("TopicService/AddPartitions", request, &pb.AddPartitionsResponse{})
	return t.client.admin(ctx, t.checkWhole(), c).orNil()
}

// Delete permanently deletes the topic, its records and its consumer groups. It is not retried after an unknown
// outcome, because a retry could delete a new topic of the same name. A warning is logged if the cluster's archive may
// lack the topic's last changes.
func (t *Topic) Delete(ctx context.Context) error {
	var response pb.DeleteTopicResponse
	c := newCall("TopicService/DeleteTopic", &pb.DeleteTopicRequest{Topic: t.name}, &response)
	c.isUnsafe = true
	if err := t.client.admin(ctx, t.checkWhole(), c); err != nil {
		return err
	}
	if len(response.UnarchivedPartitions) > 0 {
		t.client.logger.Warn("proglog: the topic was deleted, but the archive may lack the last changes of these partitions",
			"topic", t.name, "partitions", response.UnarchivedPartitions)
	}
	return nil
}

// Topics lists the topics that the caller may see, sorted by name. An error is the last element.
func (c *Client) Topics(ctx context.Context) iter.Seq2[TopicInfo, error] {
	return pagesOf(topicInfo, func(token string) ([]*pb.Topic, string, *Error) {
		var response pb.ListTopicsResponse
		err := c.admin(ctx, nil, newCall("TopicService/ListTopics", &pb.ListTopicsRequest{PageToken: token}, &response))
		return response.Topics, response.NextPageToken, err
	})
}

// Groups lists the consumer groups of the topic, sorted by name. An error is the last element.
func (t *Topic) Groups(ctx context.Context) iter.Seq2[GroupInfo, error] {
	return pagesOf(groupInfo, func(token string) ([]*pb.Group, string, *Error) {
		var response pb.ListGroupsResponse
		request := &pb.ListGroupsRequest{Topic: t.name, PageToken: token}
		err := t.client.admin(ctx, t.checkWhole(), newCall("GroupService/ListGroups", request, &response))
		return response.Groups, response.NextPageToken, err
	})
}

func pagesOf[Item, Info any](
	convert func(Item) Info, fetch func(token string) ([]Item, string, *Error),
) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		for token, isLast := "", false; !isLast; {
			items, next, err := fetch(token)
			if err != nil {
				yield(*new(Info), err.withOutcome(false))
				return
			}
			for _, item := range items {
				if !yield(convert(item), nil) {
					return
				}
			}
			token, isLast = next, next == ""
		}
	}
}

// change makes a call that changes a group.
func (g *Group) change(ctx context.Context, r *retrier, c *call) *Error {
	ctx, done := until(ctx, r.client.life)
	defer done()
	return r.do(ctx, c)
}

// Create creates the consumer group at a position, which cannot be a cursor. It fails with [ReasonGroupExists] if the
// group exists. If that error has [Error.MayBeDone], an attempt of this call may have created it.
//
// Use it only to choose the position or [GroupSettings.Order]. Otherwise use [Client.CreateQueue].
func (g *Group) Create(ctx context.Context, from Position, settings GroupSettings) (GroupInfo, error) {
	info, err := g.create(ctx, g.topic.client.retrier(false), from, settings)
	return info, err.orNil()
}

func (g *Group) create(ctx context.Context, r *retrier, from Position, settings GroupSettings) (GroupInfo, *Error) {
	encoded, err := settings.encode()
	request := &pb.CreateGroupRequest{Topic: g.topic.name, Group: g.name, Settings: encoded}
	switch {
	case from.cursor != nil:
		err = invalid("a consumer group cannot start at a cursor")
	case from.offset != nil:
		request.Start = &pb.CreateGroupRequest_Offset{Offset: *from.offset}
	case from.last != nil:
		request.Start = &pb.CreateGroupRequest_LastRecords{LastRecords: *from.last}
	case from.timeUs != nil:
		request.Start = &pb.CreateGroupRequest_AppendTimeUnixUs{AppendTimeUnixUs: *from.timeUs}
	}
	var response pb.CreateGroupResponse
	if err = cmp.Or(g.check(), from.err, err); err == nil {
		err = g.change(ctx, r, newCall("GroupService/CreateGroup", request, &response))
	}
	if err != nil {
		return GroupInfo{}, err
	}
	return groupInfo(response.Group), nil
}

// Ensure creates the consumer group unless it exists. An existing group keeps its position and its settings.
//
// Use it only to choose the position or the order. Otherwise use [Client.CreateQueue].
func (g *Group) Ensure(ctx context.Context, from Position, settings GroupSettings) error {
	if _, err := g.Create(ctx, from, settings); !errors.Is(err, ReasonGroupExists) {
		return err
	}
	return nil
}

// Info returns the settings and the progress of the consumer group.
func (g *Group) Info(ctx context.Context) (GroupInfo, error) {
	group, err := g.get(ctx)
	if err != nil {
		return GroupInfo{}, err
	}
	return groupInfo(group), nil
}

func (g *Group) get(ctx context.Context) (*pb.Group, *Error) {
	var response pb.GetGroupResponse
	request := &pb.GetGroupRequest{Topic: g.topic.name, Group: g.name}
	if err := g.topic.client.admin(ctx, g.check(), newCall("GroupService/GetGroup", request, &response)); err != nil {
		return nil, err.withOutcome(false)
	}
	return response.Group, nil
}

// Update changes the settings that are set. reset is as in [Topic.Update].
func (g *Group) Update(ctx context.Context, settings GroupSettings, reset ...string) (GroupInfo, error) {
	var response pb.UpdateGroupResponse
	encoded, err := settings.encode()
	request := &pb.UpdateGroupRequest{
		Topic: g.topic.name, Group: g.name, Settings: encoded, UpdateMask: maskOf(encoded, reset),
	}
	if err = cmp.Or(g.check(), err); err == nil {
		c := newCall("GroupService/UpdateGroup", request, &response)
		err = g.change(ctx, g.topic.client.retrier(false), c)
	}
	if err != nil {
		return GroupInfo{}, err
	}
	return groupInfo(response.Group), nil
}

// Pause stops deliveries to all workers, which finish the jobs that they hold.
func (g *Group) Pause(ctx context.Context) error {
	_, err := g.Update(ctx, GroupSettings{Paused: new(true)})
	return err
}

// Resume reverses [Group.Pause].
func (g *Group) Resume(ctx context.Context) error {
	_, err := g.Update(ctx, GroupSettings{Paused: new(false)})
	return err
}

// MoveOptions are the options of [Group.Move].
type MoveOptions struct {
	// Partition moves the group in only this partition. In a partitioned topic, [FromOffset] and [FromLast] need it.
	Partition *int
	// SkipUnfinished skips the unfinished jobs before the new position even if the group moves back.
	SkipUnfinished bool
}

// MoveResult is the result of [Group.Move].
type MoveResult struct {
	// Skipped is the number of unfinished jobs that the move skips. It is nil if the server could not count them.
	Skipped *uint64
}

// Move moves the consumer group, to replay or skip records, once its records in flight are settled. A move back keeps
// the unfinished jobs before the new position. The position cannot be a cursor.
func (g *Group) Move(ctx context.Context, to Position, options MoveOptions) (MoveResult, error) {
	t := g.topic
	if options.Partition != nil {
		t = t.Partition(*options.Partition)
	}
	response := &pb.MoveGroupResponse{}
	if err := g.move(ctx, t, to, options.SkipUnfinished, response); err != nil {
		return MoveResult{}, err
	}
	return MoveResult{Skipped: response.SkippedRecords}, nil
}

// Seek is [Group.Move] without options or a result.
func (g *Group) Seek(ctx context.Context, to Position) error {
	_, err := g.Move(ctx, to, MoveOptions{})
	return err
}

// SeekPartition is like [Group.Seek], but moves the group in only one partition.
func (g *Group) SeekPartition(ctx context.Context, partition int, to Position) error {
	_, err := g.Move(ctx, to, MoveOptions{Partition: &partition})
	return err
}

func (g *Group) move(ctx context.Context, t *Topic, to Position, skips bool, response *pb.MoveGroupResponse) error {
	if err := cmp.Or(g.check(), t.err, to.err); err != nil {
		return err
	}
	request := &pb.MoveGroupRequest{Group: g.name, SkipUnfinished: skips}
	c := newCall("GroupService/MoveGroup", request, response)
	switch {
	case to.cursor != nil:
		return invalid("a consumer group cannot move to a cursor")
	case to.offset != nil:
		request.Start = &pb.MoveGroupRequest_Offset{Offset: *to.offset}
	case to.last != nil:
		// A retry would skip the records that were appended in the meantime.
		request.Start, c.isUnsafe = &pb.MoveGroupRequest_LastRecords{LastRecords: *to.last}, true
	case to.timeUs != nil:
		request.Start = &pb.MoveGroupRequest_AppendTimeUnixUs{AppendTimeUnixUs: *to.timeUs}
	}
	return t.inChosenPartition(func(name string) *Error {
		request.Topic = name
		return g.change(ctx, t.client.retrier(false), c)
	}).orNil()
}

// Delete deletes the consumer group and its progress. Like [Topic.Delete], it is not retried after an unknown outcome.
func (g *Group) Delete(ctx context.Context) error {
	request := &pb.DeleteGroupRequest{Topic: g.topic.name, Group: g.name}
	c := newCall("GroupService/DeleteGroup", request, &pb.DeleteGroupResponse{})
	c.isUnsafe = true
	return g.topic.client.admin(ctx, g.check(), c).orNil()
}

func topicInfo(t *pb.Topic) TopicInfo {
	return TopicInfo{
		Name: t.GetName(), ID: t.GetId(), Created: t.GetCreateTime().AsTime(),
		Settings: decodeTopicSettings(t.GetSettings()), Effective: decodeTopicSettings(t.GetEffectiveSettings()),
	}
}

func groupInfo(g *pb.Group) GroupInfo {
	s := cmp.Or(g.GetStatus(), &pb.GroupStatus{})
	return GroupInfo{
		Name: g.GetName(), Created: g.GetCreateTime().AsTime(),
		Settings: decodeGroupSettings(g.GetSettings()), Effective: decodeGroupSettings(g.GetEffectiveSettings()),
		Lag: int64(s.GetLagRecords()), InFlight: int(s.GetInFlightRecords()), Waiting: int(s.GetWaitingRecords()),
		DeadLetters: int(s.GetAsideRecords()), Delayed: signed[int64](s.DelayedRecords),
		Incomplete: g.GetIncomplete() || s.BlockedRecords == nil,
	}
}
