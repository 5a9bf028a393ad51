package kafka

// ShareAcknowledge (key 79, versions 1 to 2)
//
// A share consumer accepts, releases, rejects or renews the records that it has acquired. The response is sent once
// that is committed. It also waits briefly for rejected records to be dead-lettered, but succeeds regardless.
// ShareFetch handles acknowledgements in the same way.

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/share"
)

// shareCommitTime limits the wait for a share request's changes to be committed.
const shareCommitTime = 10 * time.Second

// ackBatch is an acknowledgement batch of ShareAcknowledge or ShareFetch. kmsg defines an identical type for each API.
type ackBatch = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch

// shareCall is the state common to ShareFetch and ShareAcknowledge requests.
type shareCall struct {
	s       *Server
	r       *requestContext
	group   gateway.ShareGroup // set by admit
	session *shareSession
	renews  bool // the request has IsRenewAck set
	final   bool // the request closes the session
	parts   []*sharePart
	byKey   map[meta.PartitionKey]*sharePart
	hints   hintSet
}

// sharePart is the outcome for one partition.
type sharePart struct {
	key     meta.PartitionKey
	log     gateway.SharedLog // set by openLog
	include bool              // the response includes the partition even without records or an error

	acks    []ackBatch
	ackWait share.Wait
	ackErr  error

	delivery share.Delivery
	err      error
}

func newShareCall(s *Server, r *requestContext, renews bool) shareCall {
	hints := hintSet{s: s, listener: r.listener, view: r.view, on: true}
	return shareCall{s: s, r: r, renews: renews, byKey: map[meta.PartitionKey]*sharePart{}, hints: hints}
}

// admit validates and authorizes the group and member ids.
func (c *shareCall) admit(group, member *string) (key shareMember, err error) {
	if group == nil || *group == "" {
		return shareMember{}, apiError(protocol.InvalidRequest, "The group id is empty.")
	}
	key.group = strings.Clone(*group) // The session outlives the frame.
	if c.group, err = c.r.client.OpenShareGroup(kmsg.NameForKey(c.r.header.Key), key.group); err != nil {
		return shareMember{}, apiError(protocol.GroupAuthorizationFailed, "Group authorization failed.")
	}

	if member == nil || *member == "" {
		return shareMember{}, apiError(protocol.InvalidRequest, "The member id is empty.")
	}
	key.member = strings.Clone(*member)

	if err := c.group.Enabled(); err != nil {
		return shareMember{}, apiError(gatewayCode(err), err.Error())
	}
	return key, nil
}

func (c *shareCall) part(key meta.PartitionKey) *sharePart {
	p := c.byKey[key]
	if p == nil {
		p = &sharePart{key: key}
		c.byKey[key], c.parts = p, append(c.parts, p)
	}
	return p
}

// openLog sets p.log, or returns an error if the client cannot use the partition.
func (c *shareCall) openLog(img *meta.Image, p *sharePart) (err error) {
	t := img.TopicByID(p.key.Topic)
	if t == nil {
		return apiError(protocol.UnknownTopicID, "There is no topic with this ID.")
	}

	p.log, err = c.group.OpenLog(c.r.waitCtx, c.session.ShareMember, t, p.key.Partition)
	switch code := gatewayCode(err); code {
	case protocol.UnknownTopicOrPartition:
		return apiError(code, "The topic has no such partition.")
	case protocol.NotLeaderOrFollower:
		return share.ErrNotLeader
	}
	return err
}

// acknowledge starts applying the acknowledgements of all partitions. finish waits until they are committed.
func (c *shareCall) acknowledge() {
	img := c.s.image()
	for _, p := range c.parts {
		if len(p.acks) == 0 {
			continue
		}
		var acks []share.Ack
		if p.ackErr = c.openLog(img, p); p.ackErr == nil {
			acks, p.ackErr = readAcks(p.acks, c.renews)
		}
		if p.ackErr == nil {
			p.ackWait, p.ackErr = p.log.Acknowledge(acks)
		}
		p.acks = nil
	}
}

// finish waits for the commits of the acknowledgements, and then closes the session if this is its last request.
func (c *shareCall) finish(ctx context.Context) {
	for _, p := range c.parts {
		if p.ackWait != nil {
			p.ackErr = p.ackWait(ctx)
		}
	}
	if c.final {
		c.session.Close()
	}
}

// readAcks validates and converts the acknowledgement batches of one partition. A batch has either one acknowledge type
// for all its offsets, or one type per offset.
func readAcks(batches []ackBatch, renews bool) (acks []share.Ack, _ error) {
	highest := share.Reject
	if renews {
		highest = share.Renew
	}
	before := int64(-1)
	for _, b := range batches {
		n := int64(len(b.AcknowledgeTypes))
		if b.FirstOffset <= before || b.LastOffset < b.FirstOffset || n == 0 || (n > 1 && n-1 != b.LastOffset-b.FirstOffset) {
			return nil, apiError(protocol.InvalidRequest, "Acknowledgement batches must be in order, and have one type, or one for each offset.")
		}
		before = b.LastOffset
		for i, t := range b.AcknowledgeTypes {
			a := share.Ack{First: b.FirstOffset + int64(i), Last: b.FirstOffset + int64(i), Outcome: share.Outcome(t)}
			if a.Outcome < share.Gap || a.Outcome > highest {
				return nil, apiError(protocol.InvalidRequest, "An acknowledge type is not known, or it is Renew without IsRenewAck.")
			}
			if n == 1 {
				a.Last = b.LastOffset
			}
			if k := len(acks) - 1; k >= 0 && acks[k].Last+1 == a.First && acks[k].Outcome == a.Outcome {
				acks[k].Last = a.Last
			} else {
				acks = append(acks, a)
			}
		}
	}
	return acks, nil
}

// shareCode extends codeOf to the errors of share requests.
func shareCode(err error) int16 {
	if refused, ok := errors.AsType[*meta.Error](err); ok {
		return refused.Code
	}
	if kind := refusal.KindOf(err); kind != 0 && kind != refusal.Denied { // the topic or queue refuses the consumer
		return protocol.InvalidRequest
	}
	return gatewayCode(err)
}

// explain counts an error and returns its code and message for the response.
func (c *shareCall) explain(err error) (code int16, message *string) {
	if err == nil {
		return 0, nil
	}
	code, message = shareCode(err), new(err.Error())
	if refused, ok := errors.AsType[*meta.Error](err); ok {
		message = &refused.Message
	}
	if refusal.KindOf(err) == refusal.Denied { // Its text has the name of a topic that the client knows only by ID.
		message = new("Topic authorization failed.")
	}
	c.s.m.failed(code)
	return code, message
}

// leader returns a partition's leader and epoch if one of the two error codes is NOT_LEADER_OR_FOLLOWER, and otherwise
// -1, -1.
func (c *shareCall) leader(key meta.PartitionKey, code, other int16) (node, epoch int32) {
	if code == protocol.NotLeaderOrFollower || other == protocol.NotLeaderOrFollower {
		if l, ok := c.hints.add(key.Topic, key.Partition); ok && l.Node != c.s.node.Self() {
			return l.Node, l.Epoch
		}
	}
	return -1, -1
}

func (c *shareCall) lockMillis() int32 {
	return int32(c.group.LockDuration().Milliseconds())
}

func handleShareAcknowledge(s *Server, r *requestContext, req *kmsg.ShareAcknowledgeRequest, resp *kmsg.ShareAcknowledgeResponse) {
	c := newShareCall(s, r, req.IsRenewAck)
	key, err := c.admit(req.GroupID, req.MemberID)
	if err == nil && req.ShareSessionEpoch == initialEpoch {
		err = apiError(protocol.InvalidShareSessionEpoch, "Only a ShareFetch opens a share session.")
	}
	if err == nil {
		c.session, err = s.shareSessions.use(key, req.ShareSessionEpoch)
	}
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = c.explain(err)
		return
	}
	for _, t := range req.Topics {
		for _, rp := range t.Partitions {
			p := c.part(meta.PartitionKey{Topic: t.TopicID, Partition: rp.Partition})
			p.acks = append(p.acks, rp.AcknowledgementBatches...)
		}
	}
	c.acknowledge()
	c.final = req.ShareSessionEpoch == finalEpoch
	ctx, cancel := context.WithTimeout(r.ctx, cmp.Or(s.shareTimeout, shareCommitTime))
	defer cancel()
	c.finish(ctx)

	resp.AcquisitionLockTimeoutMillis = c.lockMillis()
	for _, group := range byTopic(c.parts) {
		t := kmsg.ShareAcknowledgeResponseTopic{TopicID: group[0].key.Topic}
		for _, p := range group {
			out := kmsg.ShareAcknowledgeResponseTopicPartition{Partition: p.key.Partition}
			out.ErrorCode, out.ErrorMessage = c.explain(p.ackErr)
			out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = c.leader(p.key, out.ErrorCode, 0)
			t.Partitions = append(t.Partitions, out)
		}
		resp.Topics = append(resp.Topics, t)
	}
	for _, e := range c.hints.brokers {
		resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareAcknowledgeResponseNodeEndpoint{NodeID: e.id, Host: e.host, Port: e.port, Rack: e.rack})
	}
}

// byTopic groups partitions by their topics.
func byTopic(parts []*sharePart) (groups [][]*sharePart) {
	at := map[meta.TopicID]int{}
	for _, p := range parts {
		i, ok := at[p.key.Topic]
		if !ok {
			i, groups = len(groups), append(groups, nil)
			at[p.key.Topic] = i
		}
		groups[i] = append(groups[i], p)
	}
	return groups
}
