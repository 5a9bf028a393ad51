package queue

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// People look for messages and move dead letters through any broker. That broker asks the leaders of the partitions, one short step after another. The
// steps are rare, so they are JSON.
//
//	question: topic (16), partition (4), lookupQuestion
//	answer:   lookupAnswer

// lookupQuestion has one of its fields.
type lookupQuestion struct {
	End   bool                `json:"end,omitempty"` // where does the partition end?
	Scan  *scanQuestion       `json:"scan,omitempty"`
	Drop  *dropQuestion       `json:"drop,omitempty"`
	Trace *int64              `json:"trace,omitempty"` // what happened to the message at this offset?
	Names []api.TraceConsumer `json:"names,omitempty"` // for their broker, not for the leader: who were these consumers?
}

// lookupAnswer has Refused, or what belongs to the question.
type lookupAnswer struct {
	Refused *refusal.Error     `json:"refused,omitempty"` // to ask again does not help
	End     int64              `json:"end,omitempty"`
	Scan    scanAnswer         `json:"scan,omitzero"`
	Dropped int64              `json:"dropped,omitempty"`
	History *History           `json:"history,omitempty"`
	Names   []api.ConsumerInfo `json:"names,omitempty"`
}

const (
	// maxLookups bounds the steps that read logs at a broker at the same time. The others wait.
	maxLookups = 2
	// lookupTime is how long a request takes further steps. Then it answers with a cursor, from which the next request goes on.
	lookupTime = 10 * time.Second
	// lookupPatience is how long a request waits at most, also for leaders.
	lookupPatience = 30 * time.Second
)

// lookups is what a broker keeps for these steps. Its methods may be called concurrently.
type lookups struct {
	slots    chan struct{}
	redriven atomic.Int64
	read     atomic.Int64 // messages that steps have looked at
	replayed atomic.Int64 // entries of logs
	names    names

	time time.Duration // lookupTime, but in tests

	mu     sync.Mutex                  // guards claims
	claims map[meta.PartitionKey]claim // of the partitions that this broker leads
}

func (x *lookups) init() {
	x.slots, x.claims, x.time = make(chan struct{}, maxLookups), map[meta.PartitionKey]claim{}, lookupTime
}

// enter waits until a step may read. The caller calls leave then.
func (x *lookups) enter(ctx context.Context) error {
	select {
	case x.slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (x *lookups) leave() { <-x.slots }

// lookedUp finds the queue or stream in which somebody wants to look. what names the feature, in the plural.
func (s *Service) lookedUp(vhost, name, what string) (*meta.Topic, error) {
	t, err := s.lookup(vhost, name, "")
	if err != nil {
		return nil, err
	}
	return t, clientError(s.node.Image().NeedsLevel(meta.ShareLevel, what))
}

// inquire has the leader of a partition take one step.
func (s *Service) inquire(ctx context.Context, key meta.PartitionKey, q lookupQuestion) (a lookupAnswer, err error) {
	question, err := json.Marshal(q)
	if err != nil {
		return a, err
	}
	answer, err := s.ask(ctx, key, clusterwire.KindLookup, append(appendKey(nil, key), question...))
	if err != nil {
		return a, err
	}
	if err := json.Unmarshal(answer, &a); err != nil {
		return a, err
	}
	if a.Refused != nil {
		return a, a.Refused
	}
	return a, nil
}

// serveLookup takes one step for another broker, or for this one. After an error the broker asks again, so only a change of the leader is one.
func (s *Service) serveLookup(ctx context.Context, _ int32, payload []byte) ([]byte, error) {
	key, rest, err := readKey(payload)
	if err != nil {
		return nil, err
	}
	var q lookupQuestion
	if json.Unmarshal(rest, &q) != nil {
		return nil, clusterwire.ErrMalformed
	}
	if q.Names != nil {
		return json.Marshal(lookupAnswer{Names: s.clientsOf(key, q.Names)})
	}
	at, err := s.lookupSite(key)
	if err != nil {
		return nil, err
	}
	a, err := at.answer(ctx, &q)
	if refused, ok := errors.AsType[*refusal.Error](err); ok {
		a = lookupAnswer{Refused: refused}
	} else if errors.Is(err, partition.ErrStorage) {
		a = lookupAnswer{Refused: refusal.Errorf(refusal.Unavailable, "the log of '%s' cannot be read: %v", name(at.topic), err)}
	} else if err != nil {
		return nil, err
	}
	return json.Marshal(a)
}

// site is a partition that this broker leads, and in which somebody looks.
type site struct {
	s     *Service
	key   meta.PartitionKey
	topic *meta.Topic
	log   *partition.Partition
	lead  *lead // nil: it is a stream
}

func (s *Service) lookupSite(key meta.PartitionKey) (*site, error) {
	t := s.node.Image().TopicsByID[key.Topic]
	p, ok := s.node.Partition(key.Topic, key.Partition)
	if t == nil || !ok {
		return nil, errNotLeader
	}
	at := &site{s: s, key: key, topic: t, log: p}
	_, leads := p.Leading()
	if t.HasLedger() {
		at.lead = s.leadOf(key)
		leads = at.lead != nil && at.lead.leads()
	}
	if !leads {
		return nil, errNotLeader
	}
	return at, nil
}

func (at *site) answer(ctx context.Context, q *lookupQuestion) (a lookupAnswer, err error) {
	switch {
	case q.End:
		err = at.log.VerifyLeader(ctx)
		a.End = at.log.LastStableOffset()
	case q.Scan != nil:
		a.Scan, err = at.scan(ctx, q.Scan)
	case q.Drop != nil && at.lead != nil:
		a.Dropped, err = at.drop(ctx, q.Drop)
	case q.Trace != nil && at.lead != nil:
		a.History, err = at.trace(ctx, *q.Trace)
	default:
		err = refusal.Errorf(refusal.Unsupported, "the leader of '%s' does not know this request", name(at.topic))
	}
	return a, err
}
