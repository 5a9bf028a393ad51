package rocketmq

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

// sendBack serves ConsumerSendBack: it copies a message that a consumer could not process to the group's retry topic or
// dead-letter queue. The response follows the commit of the copy (rule R1).
func (s *Server) sendBack(r *request) (reply, error) {
	group, position := r.Text("group"), wire.Position(r.Int("offset"))
	level, limit := r.IntOr("delayLevel", 0), r.IntOr("maxReconsumeTimes", defaultRetries)
	if err := cmp.Or(r.Err(), checkOwner(group), r.authorize(r.onGroup(opRead, group))); err != nil {
		return reply{}, err
	}
	err := s.copyFailed(r, group, position, level, limit)
	if errors.Is(err, reader.ErrNoMessage) {
		return reply{}, refuse(wire.SystemError, "the broker has no message at the position %d", position)
	}
	if err != nil && !r.Has("originTopic") { // the clients that omit this field also ignore the response
		owed := s.owed.add(r.stored(group), position)
		if s.unheard.Add(r.stored(group)+" "+r.handler.name, "") {
			s.log.Warn("a message that a RocketMQ consumer has sent back may not be stored for a retry",
				"group", r.stored(group), "remote", r.conn.remote, "delivered_again", owed, "err", err)
		}
	}
	return reply{}, err
}

// copyFailed stores the retry or the dead letter of a send-back.
func (s *Server) copyFailed(r *request, group string, position wire.Position, level, limit int64) error {
	r.session = r.session.ForGroup(group)
	s.countWait(r.session.SendPause())
	w := r.session.BackgroundWriter(r.handler.name)
	defer w.Unload()
	m, err := gateway.Load(r.ctx, w, r.topic(wire.RetryPrefix+group), func() (wire.Message, int, error) {
		m, err := r.messageIn(r.session.ViewToCopy, s.sourcesOf(r, group, position), position, r.Text("originMsgId"))
		return m, len(m.Body) + len(m.Properties), err
	})
	if err != nil {
		return err
	}

	// The copy counts one more retry, and remembers where the message came from.
	dead := level < 0 || int64(m.Retries) >= limit
	if level == 0 {
		level = firstRetryLevel + int64(max(m.Retries, 0))
	}
	m.Properties = withoutDelay(m.Properties).With(wire.PropertyDelayLevel, strconv.FormatInt(level, 10))
	rememberOrigin(&m)
	m.Retries++
	first, size := m.Properties.Text(wire.PropertyRetryTopic), len(m.Body)+len(m.Properties)

	stored := make(chan error, 1)
	failed := &failedMessage{ctx: r.ctx, r: r, group: group, message: m, dead: dead}
	failed.done = func(_ wire.Position, _ int64, err error) { stored <- err }
	if err := failed.store(w); err != nil {
		return err
	}
	select {
	case err := <-stored:
		if err == nil && r.topic(first) != nil {
			s.traffic.SentBack(r.stored(first), group, size)
		}
		return err
	case <-r.ctx.Done():
		return r.ctx.Err()
	}
}

// rememberOrigin notes in a failed message where it first came from.
func rememberOrigin(m *wire.Message) {
	copied := m.Position.Retry() || strings.HasPrefix(m.Topic, wire.DLQPrefix)
	if m.Properties.Get(wire.PropertyRetryTopic) == nil || !copied {
		m.Properties = m.Properties.With(wire.PropertyRetryTopic, m.Topic)
	}
	if m.Properties.Get(wire.PropertyOriginID) == nil {
		m.Properties = m.Properties.With(wire.PropertyOriginID, wire.MessageID(m.StoreHost, m.Position))
	}
}

// sourcesOf returns the topics from which a consumer may have received the message at a position. The request's topic
// is only a hint: some clients omit it, and others send whatever the application has left in the message.
func (s *Server) sourcesOf(r *request, group string, p wire.Position) (sources []*meta.Topic) {
	add := func(name string) {
		if t := r.topic(name); t != nil && canHold(t, p) && !slices.Contains(sources, t) {
			sources = append(sources, t)
		}
	}
	add(r.Text("originTopic"))
	add(wire.RetryPrefix + group)
	if len(sources) > 0 {
		return sources
	}
	for _, member := range s.members.Consumers(r.stored(group)) {
		for _, subscription := range member.Subscriptions {
			add(subscription.Topic)
		}
	}
	if len(sources) > 0 {
		return sources
	}
	return slices.DeleteFunc(r.topicsAt(p), func(t *meta.Topic) bool { // the first heartbeat may not have arrived yet
		name, _ := r.nameOf(t)
		return !s.guard.Permits(r.identity, r.onTopic(opRead, name))
	})
}
