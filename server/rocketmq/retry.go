package rocketmq

import (
	"context"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/options"
)

const (
	// defaultRetries applies if a request names no maximum.
	defaultRetries = 16
	// firstRetryLevel is the delay level of a message's first retry. Each further retry uses the next level.
	firstRetryLevel = 3
)

// checkOwner refuses the name of a group from which the names of queues cannot be derived.
func checkOwner(group string) error {
	if !utf8.ValidString(group) || strings.ContainsFunc(group, unicode.IsControl) {
		return refuse(wire.SystemError, "the name of a group must be UTF-8 without control characters")
	}
	return checkGroup(group)
}

func withoutDelay(p wire.Properties) wire.Properties {
	return p.Without(wire.PropertyDelayLevel, wire.PropertyDelaySeconds, wire.PropertyDelayMillis,
		wire.PropertyDeliverAt)
}

// failedMessage is a message on its way to the retry topic of a group, after the delay that its properties ask for. If
// dead is set, it goes to the group's dead-letter queue instead.
type failedMessage struct {
	ctx     context.Context
	r       *request
	group   string
	message wire.Message
	dead    bool
	done    whenStored
}

// store creates the topic if necessary, and writes the message. It calls done only if it returns nil.
func (f *failedMessage) store(w *gateway.Writer) (err error) {
	r := f.r
	write := gateway.Records{Topic: wire.RetryPrefix + f.group, Placer: f, SentBack: r.Code == wire.ConsumerSendBack}
	switch {
	case f.dead:
		f.message.Properties = withoutDelay(f.message.Properties)
		write.Topic = options.DerivedName(wire.DLQPrefix, f.group)
		write.DeadLettersOf = f.group
		err = r.session.EnsureDeadLetterQueue(f.ctx, r.handler.name, f.group)
	case len(write.Topic) > wire.MaxTopic: // clients could not pull from it (rule R5)
		err = refuse(wire.SystemError, "the name of a group with retries can have at most %d bytes",
			wire.MaxTopic-len(wire.RetryPrefix))
	default:
		err = r.session.EnsureRetryTopic(f.ctx, r.handler.name, f.group)
	}
	if err != nil {
		return err
	}

	write.Messages = []wire.Message{f.message}
	return refusedByTopic(write.Topic, w.AppendRecords(f.ctx, write))
}

// Place implements gateway.Placer.
func (f *failedMessage) Place(t *meta.Topic) (gateway.Placement, error) {
	s := f.r.conn.s
	var delay delayProperties
	for name, value := range f.message.Properties.All() {
		delay.note(name, value)
	}
	due, _, err := s.dueTime(f.ctx, &delay)
	if err != nil {
		return gateway.Placement{}, err
	}

	s.indexIfKeyed(t, []wire.Message{f.message})
	return placeUntil(t, 0, &f.message, due, f.r.receipt(f.done))
}

// sendToRetryTopic serves a send to a retry topic. Orderly consumers send one when they give up on a message, and other
// consumers when a send-back has failed.
func sendToRetryTopic(r *request, w *gateway.Writer, m *send) error {
	r.expectReply(&m.messages[0])
	group := strings.TrimPrefix(m.topic, wire.RetryPrefix)
	if err := checkOwner(group); err != nil {
		return err
	}
	if m.batch {
		return refuse(wire.MessageIllegal, "a retry topic accepts no batches")
	}
	limit := m.maxRetries
	if limit < 0 {
		limit = defaultRetries
	}
	first := m.messages[0]
	// Consumers present the message as one of this topic.
	origin := r.onTopic(opRead, first.Properties.Text(wire.PropertyRetryTopic))
	if err := r.session.UnlessDenied(r.handler.name, origin); err != nil {
		return err
	}

	// Most consumers have already counted the retry that they ask for, so their last one has the count of the limit. An
	// orderly consumer of version 4 gives up with that count. It differs by its delay level, which is one higher.
	lastRetry := first.Properties.Text(wire.PropertyDelayLevel) == strconv.Itoa(firstRetryLevel+int(limit)-1)
	dead := first.Retries > limit || (first.Retries == limit && !lastRetry)

	failed := &failedMessage{ctx: r.conn.ctx, r: r, group: group, message: first, dead: dead}
	failed.done = func(at wire.Position, offset int64, err error) {
		if err != nil {
			r.answer(reply{}, err)
			return
		}
		r.answerSent(at, 0, offset, 1)
	}
	return failed.store(w)
}
