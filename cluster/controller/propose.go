package controller

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	// Kinds of requests between brokers. The numbers 16 to 31 are reserved for the controller group.
	kindPropose = 16
	kindStatus  = 17

	retryMin = 10 * time.Millisecond
	retryMax = 200 * time.Millisecond

	// proposeTimeout limits both an attempt to forward a proposal and the leader's work on a forwarded proposal. It is
	// long, because on slow disks each repeated attempt would time out too.
	proposeTimeout = time.Minute
	// enqueueTimeout is how long a proposal waits for Raft to accept it, before the leader is looked up again.
	enqueueTimeout = 10 * time.Second
)

// Propose commits a command from any broker, and returns its result once this broker's image includes it. A rejection
// is returned immediately as a *meta.Error.
//
// Without a leader or a response, Propose retries until ctx ends, so a command may be applied twice. Commands are
// therefore idempotent, with two exceptions: a repeated AllocateProducerIDs wastes a block of IDs, and a repeated
// ReplaceReplica is rejected.
func (c *Controller) Propose(ctx context.Context, cmd meta.Command) (any, error) {
	if err := c.admit(ctx, cmd); err != nil {
		return nil, err
	}
	return c.propose(ctx, cmd)
}

func (c *Controller) admit(ctx context.Context, cmd meta.Command) error {
	if c.o.Admit == nil {
		return nil
	}
	return c.o.Admit(ctx, cmd)
}

// propose is Propose for a command that has been admitted.
func (c *Controller) propose(ctx context.Context, cmd meta.Command) (any, error) {
	entry := encodeEntry(cmd)
	if len(entry) > meta.MaxCommand {
		return nil, fmt.Errorf("controller: a command of %d bytes, the limit is %d", len(entry), meta.MaxCommand)
	}
	backoff := retry.Backoff{Min: retryMin, Max: retryMax}
	hint, hinted := int32(-1), false
	ambiguous := false
	var last error
	for peer := 0; ; peer++ {
		a := answer{leader: -1}
		var err error
		node, ok := c.target(hint, hinted, peer)
		switch {
		case ok && node == c.self.Node:
			a, err = c.applyHere(ctx, cmd, entry)
		case ok:
			a, err = c.forward(ctx, node, entry)
		default:
			err = ErrNotLeader
		}
		hint, hinted = a.leader, a.leader >= 0 && !(hinted && hint == a.leader)
		if err == nil {
			if ambiguous {
				a.acceptDeleted(cmd)
			}
			if a.refused != nil {
				// An earlier attempt may have succeeded. Wait briefly, so that the caller can see its effect in the
				// image.
				if ambiguous {
					short, cancel := context.WithTimeout(ctx, time.Second)
					_ = c.WaitVersion(short, a.version)
					cancel()
				}
				// Do not wait for the image, because a broker whose registration was rejected receives no metadata.
				return nil, a.refused
			}
			if err := c.WaitVersion(ctx, a.version); err != nil {
				return nil, err
			}
			return a.result, nil
		}
		if !errors.Is(err, ErrNotLeader) {
			ambiguous = true
		}
		last = err
		if err := c.pause(ctx, backoff.Next()); err != nil {
			return nil, fmt.Errorf("%w (last attempt: %w)", err, last)
		}
	}
}

// pause waits before the next attempt.
func (c *Controller) pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-c.closed:
		return ErrClosed
	case <-c.failedCh:
		return c.failed()
	}
}

// target returns the broker to send a proposal to. In order of preference, that is this broker if it leads, the leader
// that the last response named (hint), the leader that Raft knows, or each peer in turn.
func (c *Controller) target(hint int32, hinted bool, peer int) (int32, bool) {
	if c.raft.Load().State() == raft.Leader {
		return c.self.Node, true
	}
	if hinted && hint != c.self.Node {
		return hint, true
	}
	if node, ok := c.Leader(); ok && node != c.self.Node {
		return node, true
	}
	if c.o.Peers == nil {
		return -1, false
	}
	peers := c.o.Peers()
	for i := range peers {
		if n := peers[(peer+i)%len(peers)]; n != c.self.Node {
			return n, true
		}
	}
	return -1, false
}

// answer is the response to a proposal.
type answer struct {
	version uint64 // version of the image that includes the command
	result  any
	refused error // a *meta.Error
	leader  int32 // with ErrNotLeader: the leader, or -1 if unknown
}

// acceptDeleted removes the rejection of a DeleteTopic whose topic does not exist. It is called if the response to an
// earlier attempt was lost, because that attempt may have deleted the topic.
func (a *answer) acceptDeleted(cmd meta.Command) {
	deleted := func(cmd meta.Command, refused error) bool {
		_, deletes := cmd.(meta.DeleteTopic)
		return deletes && errors.Is(refused, meta.ErrUnknownTopicID)
	}
	if deleted(cmd, a.refused) {
		a.refused = nil
	}
	sequence, _ := cmd.(meta.Sequence)
	outcomes, _ := a.result.(meta.Outcomes)
	for i := range min(len(outcomes), len(sequence.Commands)) {
		if outcomes[i] != nil && deleted(sequence.Commands[i], outcomes[i]) {
			outcomes[i] = nil
		}
	}
}

// applyHere appends an entry as the leader. If it returns ErrNotLeader, the entry was not appended. After any other
// error, the entry may or may not have been appended.
func (c *Controller) applyHere(ctx context.Context, cmd meta.Command, entry []byte) (answer, error) {
	// Raft may already be the leader, but c.lead must finish first. On a hung disk, Raft would block regardless of ctx.
	if !c.leading.Load() || (group{c: c}).Stalled() {
		a := answer{leader: -1}
		if node, ok := c.Leader(); ok && node != c.self.Node {
			a.leader = node
		}
		return a, ErrNotLeader
	}
	c.deleted.note(cmd)
	if sequence, ok := cmd.(meta.Sequence); ok {
		return c.applySequence(ctx, sequence, entry)
	}
	refused, done := c.screen([]meta.Command{cmd})
	if accepted := slices.Contains(refused, nil); accepted {
		return c.apply(ctx, entry, done)
	}
	done()
	return answer{leader: -1, version: c.Image().Version, refused: refused[0]}, nil
}

// notifying is a future that calls done when it has ended, even if its proposal has stopped waiting for it.
type notifying struct {
	raft.Future
	done func()
}

func (f notifying) Error() error {
	defer f.done()
	return f.Future.Error()
}

// apply appends an entry. It calls ended when Raft has applied the entry or given it up, which may be after ctx ends.
func (c *Controller) apply(ctx context.Context, entry []byte, ended func()) (answer, error) {
	timeout := enqueueTimeout
	if d, ok := ctx.Deadline(); ok {
		timeout = min(timeout, max(time.Until(d), time.Millisecond))
	}
	f := c.raft.Load().Apply(entry, timeout)
	if err := c.wait(ctx, notifying{f, ended}); err != nil {
		a := answer{leader: -1}
		if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipTransferInProgress) || errors.Is(err, raft.ErrEnqueueTimeout) {
			if node, ok := c.Leader(); ok && node != c.self.Node {
				a.leader = node
			}
			return a, fmt.Errorf("%w: %w", ErrNotLeader, err)
		}
		return a, fmt.Errorf("controller: append: %w", err)
	}
	done := f.Response().(applied)
	a := answer{version: f.Index(), result: done.result, leader: -1}
	if refused, ok := errors.AsType[*meta.Error](done.err); ok {
		a.refused = refused
	} else if done.err != nil {
		return a, done.err
	}
	return a, nil
}

// An answer on the wire, big endian. The first byte is one of these constants, and sizes are in bytes:
//
//	replyDone       | version 8 | result (meta.EncodeResult)
//	replyRefused    | version 8 | Kafka error code 2 | message
//	replyNotLeader  | leader 4 (-1 if unknown)
//	replyFailed     | message
//
// After replyFailed, the command may still have been applied.
const (
	replyDone      = 0
	replyRefused   = 1
	replyNotLeader = 2
	replyFailed    = 3
)

func encodeAnswer(a answer, err error) []byte {
	var refused *meta.Error
	switch {
	case errors.Is(err, ErrNotLeader):
		return binary.BigEndian.AppendUint32([]byte{replyNotLeader}, uint32(a.leader))
	case err != nil:
		return append([]byte{replyFailed}, err.Error()...)
	case errors.As(a.refused, &refused):
		b := binary.BigEndian.AppendUint64([]byte{replyRefused}, a.version)
		b = binary.BigEndian.AppendUint16(b, uint16(refused.Code))
		return append(b, refused.Message...)
	}
	return append(binary.BigEndian.AppendUint64([]byte{replyDone}, a.version), meta.EncodeResult(a.result)...)
}

func decodeAnswer(b []byte) (answer, error) {
	a := answer{leader: -1}
	switch {
	case len(b) >= 9 && b[0] == replyDone:
		a.version = binary.BigEndian.Uint64(b[1:])
		var err error
		a.result, err = meta.DecodeResult(b[9:])
		return a, err
	case len(b) >= 11 && b[0] == replyRefused:
		a.version = binary.BigEndian.Uint64(b[1:])
		a.refused = &meta.Error{Code: int16(binary.BigEndian.Uint16(b[9:])), Message: string(b[11:])}
		return a, nil
	case len(b) == 5 && b[0] == replyNotLeader:
		a.leader = int32(binary.BigEndian.Uint32(b[1:]))
		return a, ErrNotLeader
	case len(b) >= 1 && b[0] == replyFailed:
		return a, fmt.Errorf("controller: the leader answered: %s", b[1:])
	}
	return a, fmt.Errorf("controller: an answer of %d bytes that cannot be read", len(b))
}

func (c *Controller) forward(ctx context.Context, node int32, entry []byte) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	go c.cancelIfReplaced(ctx, cancel, node)
	b, err := c.o.Mux.Call(ctx, node, kindPropose, entry)
	if c.o.forwarded != nil {
		err = c.o.forwarded(err)
	}
	if err != nil {
		return answer{leader: -1}, fmt.Errorf("ask the controller on broker %d: %w", node, err)
	}
	return decodeAnswer(b)
}

// cancelIfReplaced ends an attempt when a broker other than its target is elected. A leader whose disk hangs never
// answers.
func (c *Controller) cancelIfReplaced(ctx context.Context, cancel context.CancelFunc, target int32) {
	before, _ := c.Leader()
	for retry.Sleep(ctx, retryMax) == nil {
		if now, ok := c.Leader(); ok && now != before && now != target {
			cancel()
		}
	}
}

// handlePropose serves a proposal from another broker.
func (c *Controller) handlePropose(ctx context.Context, _ int32, entry []byte) ([]byte, error) {
	cmd, err := decodeEntry(entry)
	if err != nil || len(entry) > meta.MaxCommand {
		return encodeAnswer(answer{}, fmt.Errorf("a proposal that cannot be read: %w", err)), nil
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	a, err := c.applyHere(ctx, cmd, entry)
	return encodeAnswer(a, err), nil
}
