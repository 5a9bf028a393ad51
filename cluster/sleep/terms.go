package sleep

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/peers"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/storage"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

// A stand-in cannot know whether the other replicas have woken and elected a leader. Before an answer that a client
// cannot take back, it asks them for their terms (rule L2). Every later leader needs the votes of a majority, and a
// voter saves its new term before it votes. So if a majority is still in the term in which the group fell asleep,
// nothing has been logged since. The question wakes nothing.
//
//	request:  rows of: replica ID uvarint | term uvarint
//	response: one TermAnswer byte for each row

// TermAnswer is what a voter says about the term in which its group fell asleep.
type TermAnswer = byte

const (
	TermUnknown   TermAnswer = iota // the replica is missing, has failed, or is being opened
	TermUnchanged                   // it is in no later term
	TermLater
)

const (
	maxTermChecks = 100_000 // in one request
	termRetry     = 50 * time.Millisecond
)

var errLaterTerm = errors.New("the other replicas have woken")

// ErrNotConfirmed means that a stand-in cannot tell whether it still leads.
var ErrNotConfirmed = errors.New("no majority of the replicas confirmed the term")

// ConfirmTerm asks whether the group of a local replica still sleeps at a point. The channel receives one result, which
// is nil if it does. The question is not sent before the next call of SendQuestions.
func (s *Sleeper) ConfirmTerm(r *replica.Local, at *partition.SleepPoint) <-chan error {
	return s.terms.confirm(r, at)
}

// SendQuestions sends the questions of ConfirmTerm. It does not block.
func (s *Sleeper) SendQuestions() { s.terms.flush() }

// AnswerTerms handles wire.KindTerms.
func (s *Sleeper) AnswerTerms(payload []byte) ([]byte, error) { return s.terms.answer(payload) }

// TermChecks returns the number of requests that have carried questions since the broker started.
func (s *Sleeper) TermChecks() uint64 { return s.terms.calls.Load() }

// termChecker confirms the terms of sleeping groups. One request at a time is in flight to each broker, and the next
// request carries all checks that have arrived meanwhile.
type termChecker struct {
	timing   timing.Settings
	ctx      context.Context // ends when the broker stops
	metadata *metaclient.Client
	peers    *peers.View
	store    *storage.Store
	replicas *replica.Table
	starts   *starter

	calls atomic.Uint64
	wg    sync.WaitGroup

	mu      sync.Mutex               // guards the fields below, and all termChecks
	waiting map[int32][]termQuestion // by broker
	sending map[int32]bool           // the brokers whose sender runs
	stopped bool
}

// termCheck counts the answers to one check of one group.
type termCheck struct {
	asker    *replica.Local
	term     uint64
	deadline time.Time
	needed   int // further confirmations
	open     int // voters that may still confirm
	result   chan error
}

type termQuestion struct {
	check   *termCheck
	replica uint64
}

func (tc *termChecker) stop() {
	tc.mu.Lock()
	tc.stopped = true
	tc.mu.Unlock()
	tc.wg.Wait()
}

// confirm implements partition.SleepHost.Confirm for a local replica that sleeps at a point.
func (tc *termChecker) confirm(r *replica.Local, at *partition.SleepPoint) <-chan error {
	c := &termCheck{
		asker: r, term: at.Term, deadline: time.Now().Add(tc.timing.Lease), needed: len(at.Voters) / 2,
		result: make(chan error, 1),
	}
	others := slices.DeleteFunc(slices.Clone(at.Voters), func(v partition.Replica) bool {
		return v == r.Self || !tc.peers.Alive(v.Node)
	})
	c.open = len(others)
	tc.mu.Lock()
	defer tc.mu.Unlock()
	switch {
	case tc.store.Votes().Term(r.Self.ID) > at.Term: // it has voted for a change of the voters
		c.result <- errLaterTerm
	case r.Overruled.Load() || tc.stopped || c.open < c.needed:
		c.result <- ErrNotConfirmed
	case c.needed == 0:
		c.result <- nil
	default:
		for _, v := range others {
			tc.waiting[v.Node] = append(tc.waiting[v.Node], termQuestion{c, v.ID})
		}
	}
	return c.result
}

func (c *termCheck) decided() bool { return c.needed == 0 || c.open < c.needed }

// count records one voter's final answer: nil if the voter has confirmed the term.
func (c *termCheck) count(refusal error) {
	if c.decided() {
		return
	}
	c.open--
	if refusal == nil {
		c.needed--
	}
	if c.decided() {
		c.result <- refusal
	}
}

// flush starts a sender for each broker that has waiting questions. It fails the questions if the node has stopped.
func (tc *termChecker) flush() {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	for node, questions := range tc.waiting {
		switch {
		case tc.stopped || tc.ctx.Err() != nil:
			for _, q := range questions {
				q.check.count(ErrNotConfirmed)
			}
			delete(tc.waiting, node)
		case !tc.sending[node]:
			tc.sending[node] = true
			tc.wg.Go(func() { tc.send(node) })
		}
	}
}

// send runs until no question for a broker is waiting.
func (tc *termChecker) send(node int32) {
	for {
		tc.mu.Lock()
		queue := slices.DeleteFunc(tc.waiting[node], func(q termQuestion) bool { return q.check.decided() })
		if len(queue) == 0 {
			delete(tc.waiting, node)
			delete(tc.sending, node)
			tc.mu.Unlock()
			return
		}
		n := min(len(queue), maxTermChecks)
		tc.waiting[node] = slices.Clone(queue[n:])
		tc.mu.Unlock()
		tc.record(node, queue[:n], tc.call(node, queue[:n]))
	}
}

// call returns a broker's answers. All are TermUnknown if the request fails.
func (tc *termChecker) call(node int32, questions []termQuestion) []TermAnswer {
	var request []byte
	for _, q := range questions {
		request = binary.AppendUvarint(binary.AppendUvarint(request, q.replica), q.check.term)
	}
	ctx, cancel := context.WithTimeout(tc.ctx, tc.timing.Lease)
	defer cancel()
	tc.calls.Add(1)
	answers, err := tc.peers.Call(ctx, node, wire.KindTerms, request)
	if err != nil || len(answers) != len(questions) {
		return make([]TermAnswer, len(questions))
	}
	return answers
}

// record counts a broker's answers. A question without a clear answer is repeated until its deadline.
func (tc *termChecker) record(node int32, questions []termQuestion, answers []TermAnswer) {
	now := time.Now()
	tc.mu.Lock()
	defer tc.mu.Unlock()
	var again []termQuestion
	for i, q := range questions {
		switch {
		case answers[i] == TermUnchanged:
			q.check.count(nil)
		case answers[i] == TermLater:
			q.check.count(errLaterTerm)
			if r := q.check.asker; r.Hold.Load() != nil { // the others may wait for a change that was abandoned
				tc.starts.request(r, startForClient)
			}
		case now.After(q.check.deadline) || !tc.peers.Alive(node):
			q.check.count(ErrNotConfirmed)
		case !q.check.decided():
			again = append(again, q)
		}
	}
	if len(again) == 0 {
		return
	}
	tc.wg.Go(func() {
		_ = retry.Sleep(tc.ctx, termRetry) // if the node is stopping, flush fails the questions
		tc.mu.Lock()
		tc.waiting[node] = append(tc.waiting[node], again...)
		tc.mu.Unlock()
		tc.flush()
	})
}

// answer handles a KindTerms request.
func (tc *termChecker) answer(payload []byte) ([]byte, error) {
	var out []byte
	for r := (&wire.Reader{Rest: payload}); len(r.Rest) > 0; {
		id, term := r.Uvarint(), r.Uvarint()
		if r.Bad || len(out) == maxTermChecks {
			return nil, wire.ErrMalformed
		}
		out = append(out, tc.answerFor(id, term))
	}
	return out, nil
}

// answerFor compares a local replica's saved term with the given term. Only a replica that could vote confirms a term.
// A lost replica has forgotten its terms, and a recovery chooses a new leader without the votes of the others.
func (tc *termChecker) answerFor(id, term uint64) TermAnswer {
	r, ok := tc.replicas.Get(id)
	if !ok {
		return TermUnknown
	}
	// The term is read first, because the votes are deleted only after the replica has been marked as unwanted.
	saved := tc.store.Votes().Term(id)
	state, p := tc.replicas.StateOf(r), r.Partition()
	switch {
	case saved > term:
		return TermLater
	case state.Unwanted || replica.Overruled(tc.metadata.Image(), r):
	case state.Rest.Sleeps(), p != nil && p.Err() == nil:
		return TermUnchanged
	}
	return TermUnknown
}
