package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/router"
)

// outageGrace is how long the rounds wait for a topic or group that the source cannot serve, before they continue
// without it. An election must not suspend rule M7, but a dead topic must not stop the offsets of all groups.
const outageGrace = time.Minute

// givesUp notes that the source cannot serve something, and reports whether the round should continue without it.
func (r *round) givesUp(kind, name string) bool {
	n := api.MirrorNotice{Kind: kind, Name: name}
	since, ongoing := r.earlierOutages[n.ID()]
	if !ongoing {
		since = r.began
	}
	r.outages[n.ID()] = since
	return r.began.Sub(since) >= outageGrace || severityOf(n, r.config, false) == api.SeverityAccepted
}

// skipTopic takes a topic that cannot be read out of the round. It returns the cause if the round must fail instead.
func (r *round) skipTopic(t *meta.Topic, mirror string, cause error) error {
	switch {
	case errors.Is(cause, errTopicDenied), errors.Is(cause, errNoLedgers), r.givesUp(api.NoticeTopic, t.Name):
		r.leaveOut(api.NoticeTopic, t.Name, fmt.Sprintf("%v. If the topic is no longer needed, exclude it and delete "+
			"the copy, or keep the copy with `balsa mirror failover %s --topics %s`", cause, mirror, only(t.Name)))
	case t.Mirror.Synced > 0:
		return cause
	default: // no round waits for a topic in its first copy
		r.postponed[t.Name] = true
	}
	delete(r.copies, t.ID)
	return nil
}

var errTopicDenied = errors.New("the source's user needs DESCRIBE and READ on the topic")

// deadLetterQueues returns the topics of the queues in which dead-lettered messages end. They are seldom empty.
func deadLetterQueues(img *meta.Image) map[string]bool {
	dead, visited := map[string]bool{}, map[*meta.Exchange]bool{}
	add := func(t *meta.Topic) {
		if t != nil && len(options.Routes(img, t)) == 0 { // otherwise it is part of a loop of retries
			dead[t.Name] = true
		}
	}
	for t := range img.Queues() {
		if strings.HasPrefix(t.Queue.Name, options.DLQPrefix) {
			add(t)
		}
		for _, route := range options.Routes(img, t) {
			switch x := img.Exchange(t.Queue.VHost, route.Exchange); {
			case route.Forwards:
			case !route.KeepsKey:
				m := &message.Message{Exchange: route.Exchange, RoutingKey: route.Key}
				targets, _ := router.RouteLetter(img, t.Queue.VHost, m, nil) // A missing exchange has no targets.
				for _, target := range targets {
					add(target.Topic)
				}
			case x != nil && !visited[x]:
				visited[x] = true
				for b := range x.Bindings.All() {
					add(img.TopicByID(b.Topic))
				}
			}
		}
	}
	return dead
}

// findMessages lists the queues of a Balsa source that have no link and are not empty. It must follow the reading of
// the groups, because a RocketMQ consumer commits an offset after it has sent the message to its queue of retries.
func (w *worker) findMessages(ctx context.Context, r *round, m *meta.Mirror) error {
	img, unlinked := w.node.Image(), false
	for name, from := range r.source {
		unlinked = unlinked || !(from.internal || w.temporary[from.id] || r.isLinked(img.Topic(name), w.name))
	}
	if !w.source.balsa || !unlinked {
		return nil
	}

	queues := w.source.queues(ctx) // checkUnlistedQueues reports what is unknown
	v, listed := w.snapshot(), map[string]bool{}
	settled := v.listed(m, api.NoticeMessages) // after a reversal: those that it has reported
	switched := r.watches && m.Gaps.Known && !settled[othersName] && reversedAsPlanned(img, m)
	for _, q := range queues {
		if q.Type == "stream" || q.State != "running" || q.Total == nil || r.isLinked(img.Topic(q.Topic), w.name) {
			continue
		}
		listed[q.Topic] = true
		// A queue that forwards its messages matters if they may be meant for a selected topic.
		exchange, forwards := q.Arguments[meta.ForwardExchange].(string)
		key, _ := q.Arguments[meta.ForwardKey].(string)
		target := w.source.names.qualify(key)
		matters := r.config.CopiesTopic(q.Topic) || (forwards && (exchange != "" || key == "" || r.selects(target))) ||
			(strings.HasPrefix(q.Name, api.RetryDelayPrefix) && r.groups[q.Name[len(api.RetryDelayPrefix):]] != nil)
		switch {
		case !matters, !q.Durable, q.Exclusive, *q.Total == 0:
		case q.Mirror != "" && r.watches: // the source copies it from here
		case switched && !settled[q.Topic] && !r.config.Accepts(api.NoticeMessages+":"+q.Topic):
			r.leaveOut(api.NoticeLateMessages, q.Topic,
				fmt.Sprintf("queue %.200q has received messages in the standby. Move its publishers, and drain it", q.Name))
		case r.ledgers != nil && r.selects(q.Topic) && isLeftBehind(img, m, img.Topic(q.Topic)):
			r.leaveOut(api.NoticeMessages, q.Topic, fmt.Sprintf("queue %.200q has messages, which are copied after "+
				"`balsa mirror rescue %s`", q.Name, w.name))
		case r.ledgers != nil && r.selects(q.Topic) && img.Topic(q.Topic) != nil:
			r.leaveOut(api.NoticeMessages, q.Topic, fmt.Sprintf("queue %.200q has messages, and this cluster has "+
				"its own queue of that name. Replace it with `balsa mirror reset %s --topics %s --force`",
				q.Name, w.name, only(q.Topic)))
		default:
			r.leaveOut(api.NoticeMessages, q.Topic,
				fmt.Sprintf("queue %.200q has messages, which stay in the source and can be consumed there", q.Name))
		}
	}
	return w.checkUnlistedQueues(ctx, r, listed)
}

// queues lists the queues and streams of a Balsa source. The list is empty if the source does not answer.
func (s *source) queues(ctx context.Context) (queues []api.Queue) {
	const query = "?plain_topics=false&columns=name,topic,type,state,durable,exclusive,arguments,messages,mirror"
	_ = s.api().Get(ctx, api.Path("queues")+query, &queues)

	var visible []api.Queue
	for _, q := range queues {
		if topic, ok := s.names.local(q.Topic); ok {
			q.Topic = topic
			visible = append(visible, q)
		}
	}
	return visible
}

// reversedAsPlanned reports whether the source has become the standby without a failover.
func reversedAsPlanned(img *meta.Image, m *meta.Mirror) bool {
	for t := range img.MirrorTopics(m.Name) {
		if t.Mirror.Reversed && !t.Mirror.FailedOver {
			return true
		}
	}
	return false
}

// checkUnlistedQueues examines the source's topics that have the name of a local queue, but no known length.
func (w *worker) checkUnlistedQueues(ctx context.Context, r *round, listed map[string]bool) error {
	img := w.node.Image()
	var names []string
	for name := range r.source {
		t := img.Topic(name)
		if t != nil && t.HasLedger() && !listed[name] && r.selects(name) && !r.isLinked(t, w.name) {
			names = append(names, name)
		}
	}
	settings, refused, err := w.source.settings(ctx, names)
	if err != nil {
		return err
	}
	for _, name := range names {
		switch {
		case errors.Is(refused[name], kerr.UnknownTopicOrPartition):
		case settings[name] == nil, hasSetting(settings[name], meta.QueueConfig):
			r.leaveOut(api.NoticeMessages, name, "the source does not report whether the queue has messages")
		case !r.watches:
			r.leaveOut(api.NoticeTopic, name, "this cluster has a queue of that name. Delete the queue, or exclude the topic")
		}
	}
	return nil
}

// findNewTopics lists the selected topics that have appeared in the source of a promoted mirror, and have records.
func (w *worker) findNewTopics(ctx context.Context, r *round, m *meta.Mirror) error {
	img, v := w.node.Image(), w.snapshot()
	known := v.listed(m, api.NoticeTopic) // the promotion has reported them
	earlier, isStandby := v.listed(m, api.NoticeNewTopic), false
	for t := range img.MirrorTopics(w.name) {
		known[t.Name] = known[t.Name] || r.isLinked(t, w.name)
		isStandby = isStandby || (t.Mirror.Reversed && m.Reverse == "")
	}
	var names []string
	for name := range r.source {
		if isStandby && !earlier[name] { // a standby may create topics of its own
			continue
		}
		if t := img.Topic(name); r.selects(name) && !known[name] && (t == nil || (!t.HasLedger() && !t.Mirrored())) {
			names = append(names, name)
		}
	}
	settings, _, err := w.source.settings(ctx, names)
	if err != nil {
		return err
	}
	var topics []*sourceTopic
	for _, name := range names {
		if !hasSetting(settings[name], meta.QueueConfig) && !hasSetting(settings[name], config.MirrorName) {
			topics = append(topics, r.source[name])
		}
	}
	ends, _ := w.source.offsets(ctx, topics, logEnd) // a partition whose end is unknown may have records
	for _, t := range topics {
		if slices.ContainsFunc(ends[t.name], func(end int64) bool { return end != 0 }) {
			r.leaveOut(api.NoticeNewTopic, t.name,
				"a promoted mirror copies no further topics. Stop its producers in the source, and save its records")
		}
	}
	return nil
}
