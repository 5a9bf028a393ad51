package gateway

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rules"
)

// This file has the path of every write from a client to its partitions. A front end decodes a request, and passes it
// to a Writer in one of the forms that implement the interface payload. Writer.write does the rest.
//
//	Writer.Publish         one message, routed to any queues    publish.go         AMQP, ZeroMQ, HTTP
//	Writer.AppendRecords   messages for one partition           rocketmq_send.go   RocketMQ
//	Writer.AppendBatch     an encoded batch, at its leader      batch.go           Kafka
//
// The first two continue in the call tree of package queue, and the third in that of package partition.
//
// A write has one of four results:
//
//	stored       a majority of the replicas of every target has the message on disk
//	unroutable   no binding matches, and nothing is stored
//	refused      a *refusal.Error says why; only some of several targets can have the message
//	unknown      the kind is refusal.Uncertain, and the front end must not report a refusal (safety rule 27)
//
// Any other error is that of an interrupted wait, after which nothing is stored.

// payload is what a client asks to store. Its methods decide nothing: they show the rules what those need to see.
type payload interface {
	// size returns the bytes that count against the memory budget and the quota.
	size() int
	// authorize checks the permission to write to the exchange, queue or topic that the client has named.
	authorize() error
	// targets returns the topics that are to store it.
	targets() ([]router.Target, error)
	// showRecords adds the records that a target would store to a check.
	showRecords(*router.Target, *rules.Records) error
	// showSender passes each message that can name a user, or can be routed onward, to Writer.checkSender.
	showSender() error
	// refusedBy returns the error for the whole write if the policy of a target refuses it. If it returns nil, the
	// other rules still apply to the target, unless it has set Target.Refused.
	refusedBy(*router.Target, error) error
	// store hands it to its partitions, and does not wait for their commits.
	store([]router.Target) error
}

// exempted is a payload that the broker may write on a client's behalf, such as a retry.
type exempted interface{ exemptions() rules.Exemptions }

// Writer writes the messages of one session. It is used by one goroutine at a time, whose messages keep their order. It
// remembers what the rules have decided for its last destination, so a run of similar messages is checked cheaply.
type Writer struct {
	s       *Session
	request string // the request's name in the log of denials
	input   Input  // nil unless the goroutine reads the client's socket
	commits bool   // see CommitWriter

	records rules.Records
	claim   claim
	trickle memory.Trickle
	storage storageClaim

	ahead  *reservation               // what Load or AwaitRoom has reserved for the next write, or nil
	last   atomic.Pointer[meta.Topic] // a target of the last write, or nil
	gaveUp time.Time                  // when a wait for memory last timed out
	caused time.Duration              // see TakePause

	refusedSince time.Time // since when all waits for a share have been refused, or zero

	// The payloads are reused, so that a write allocates nothing.
	published  published
	sent       sentRecords
	wholeBatch wholeBatch
}

// Writer returns a writer for the goroutine that reads the client's socket.
func (s *Session) Writer(request string) *Writer {
	return &Writer{s: s, request: request, input: s.client.Input}
}

// BackgroundWriter returns a writer for any other goroutine.
func (s *Session) BackgroundWriter(request string) *Writer { return &Writer{s: s, request: request} }

// CommitWriter is like BackgroundWriter for the messages of a transaction. They are already in memory, so making them
// wait would save none. They ignore the session's window, and move to files if their topic has stalled.
func (s *Session) CommitWriter(request string) *Writer {
	return &Writer{s: s, request: request, commits: true}
}

// write applies all rules to a payload, and stores it. The waits come first, so that the rules see the newest metadata.
func (w *Writer) write(ctx context.Context, p payload) error {
	// 1. Wait while the broker is nearly out of memory, for the client's quota, and for the metadata lease.
	if err := w.pace(ctx, p.size()); err != nil {
		return err
	}
	if err := w.begin(ctx); err != nil {
		return err
	}

	// 2. Wait for memory. The queue engine counts its own copy, so the reservation ends with this call.
	reserved, err := w.reserve(ctx, p)
	if err != nil && (ctx.Err() != nil || errors.Is(err, errPublishesFull)) {
		return err
	}
	defer reserved.end()

	// 3. Apply the rules, and store what has passed them. The partition's leader applies those that need the log or the
	// final batch: max.message.bytes, compression.type and the limits of a queue.
	size := p.size()
	var to []router.Target
	if err == nil {
		to, err = w.admit(ctx, p)
	}
	if err == nil {
		if len(to) > 0 && w.last.Load() != to[0].Topic {
			w.last.Store(to[0].Topic)
		}
		err = w.storeWithinLimit(ctx, p, to)
	}

	// 4. Charge the quota, which delays the next write. Refused bytes count too, unless the broker is at fault.
	if !w.s.traits.sendsThrottleTimes && refusal.KindOf(err) != refusal.Unavailable {
		w.caused = w.s.produced.Charge(size)
	}
	return err
}

// admit decides whether a payload may be stored, and returns its targets. Add a new rule here if it depends on the
// client, and otherwise to package rules.
func (w *Writer) admit(ctx context.Context, p payload) ([]router.Target, error) {
	// The permission comes first, so that a client without it does not learn what exists.
	if err := p.authorize(); err != nil {
		return nil, err
	}
	to, err := p.targets()
	if err != nil {
		return nil, err
	}

	o := &w.s.g.o
	scope := rules.Scope{Image: o.Image(), Config: o.Config(), Schemas: o.Schemas}
	if p, ok := p.(exempted); ok {
		scope.Exempt = p.exemptions()
	}
	for i := range to {
		target := &to[i]

		// The topic's policy: clients cannot write to mirrors, to the registry's topic or to the brokers' own topics.
		if err := writable(scope.Image, target.Topic, scope.Exempt); err != nil {
			if err := p.refusedBy(target, err); err != nil {
				return nil, err
			}
			if target.Refused != nil {
				continue
			}
		}

		// The topic's rules for records: a key if it is compacted, and registered schemas if it requires them.
		w.records.Begin(scope, target.Topic)
		if err := p.showRecords(target, &w.records); err != nil {
			return nil, err
		}
		if err := w.records.Wait(ctx); err != nil {
			return nil, err
		}
	}

	return to, p.showSender()
}

// writable applies a topic's policy for clients. A closed queue still accepts what its consumers cause, such as a
// retry. Only such a write has exemptions.
func writable(img *meta.Image, t *meta.Topic, exempt rules.Exemptions) error {
	if err := rules.Writable(t, exempt); err != nil || exempt != 0 {
		return err
	}
	return refusal.IfClosed(img, t)
}

// checkSender applies the rules that compare a message with its sender. The argument `through` is the result of
// Writer.routesOnward.
func (w *Writer) checkSender(m *message.Message, through *meta.Topic) error {
	s := w.s

	// Consumers trust user_id.
	if user := m.UserID(); user != nil {
		if err := w.claim.check(s, user); err != nil {
			return err
		}
	}

	// The broker later dead-letters or forwards the message without a client, so the deny rules there apply now.
	if through != nil && !s.g.o.Guard.CheckRecord(s.client.Identity, w.request, through, m) {
		return refusal.Errorf(refusal.Denied, "the queue can pass the message on to a topic that the user is denied")
	}
	return nil
}

// routesOnward returns t if it is a queue that can pass a message on to a topic that the client is denied, or else nil.
func (w *Writer) routesOnward(t *meta.Topic) *meta.Topic {
	if !w.s.g.o.Guard.ChecksRecords(w.s.client.Identity, t) {
		return nil
	}
	return t
}

// begin takes the first step of a write, unless Session.Received has done that.
func (w *Writer) begin(ctx context.Context) error {
	if w.s.paced.Load() && w.s.writes.Load() {
		return nil
	}
	w.s.writes.Store(true)
	return w.s.awaitTurn(ctx, w.input)
}

// Received takes the first step of a write once for all requests that were just read from the client's socket, which is
// much cheaper. It is optional, but a front end that calls it must do so after every read.
func (s *Session) Received(ctx context.Context) error {
	s.paced.Store(true)
	return s.awaitTurn(ctx, s.client.Input)
}

// awaitTurn waits for the producer quota and the metadata lease. The input may be nil.
func (s *Session) awaitTurn(ctx context.Context, input Input) error {
	// A connection that only consumes must not wait for its user's publishers. The input is not paused yet, because a
	// throttled client could then keep an incomplete message in memory forever.
	if s.writes.Load() && !s.traits.sendsThrottleTimes {
		if err := s.awaitQuota(ctx, meta.QuotaProducerRate, s.produced.Pause); err != nil {
			return err
		}
	}

	if input != nil {
		input.Pause(true)
		defer input.Pause(false)
	}
	return s.AwaitLease(ctx)
}
