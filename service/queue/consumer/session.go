package consumer

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

const (
	// gatherAcks is how long acknowledgements are collected before they are sent. They are sent immediately if the
	// consumer is getting close to its prefetch limit.
	gatherAcks = 20 * time.Millisecond
	// gatherLazyAcks replaces gatherAcks if all acknowledgements are lazy; see partitionConsumer.lazy. A fanout to many
	// queues would otherwise spend half of its time on them.
	gatherLazyAcks = 200 * time.Millisecond
	// gatherCommits extends gatherAcks to this multiple of the time that a commit takes, up to gatherLazyAcks. With
	// many busy queues, each acknowledgement would otherwise get its own log entry just when the cluster is overloaded.
	gatherCommits = 4
	// sendAtOnce bounds the commands in one request.
	sendAtOnce = 5_000
)

// session is this broker's session with the ledger of one partition. All of this broker's consumers of the partition
// share it. The session keeps each command until it is committed, and resends it after a failure or a change of leader
// (rule Q4).
type session struct {
	s         *Consumers
	key       meta.PartitionKey
	temporary bool
	ordered   bool // the queue is ordered by key, so messages may be waiting for an acknowledgement

	mu       sync.Mutex
	number   uint64                        // see newNumberLocked; 0 if no session is open
	opened   uint64                        // the count in the low bits of the last number
	last     uint64                        // the sequence number of the last command
	ready    int64                         // the number of ready messages at the last commit
	commands []ledger.Command              // not committed yet
	settling []*partitionConsumer          // consumers with outcomes that are not yet in a command
	sending  bool                          // the goroutine session.send is running
	urgent   chan struct{}                 // tells session.send to stop waiting for more acknowledgements
	parts    map[uint64]*partitionConsumer // by consumer ID
	nextID   uint64
	waiters  []waiter
	deleted  bool
	asking   bool // the goroutine session.askLeader is running
	lazy     bool // session.send is waiting for gatherLazyAcks

	countsGets  bool             // the leader reports the last delivery of a get, which older brokers do not
	annotated   int              // the size of the annotations in x.commands
	gotSettled  time.Time        // when the message of a get was last settled
	commitTimes [2]time.Duration // how long the last two successful requests took

	// The following fields describe the partition's leader, as reported in the answers to polls.
	leader int32 // -1 if unknown
	epoch  int32
	feed   uint64 // the feed in which the leader last reported on the session
}

// waiter waits until a command is committed.
type waiter struct {
	number  uint64 // the session number
	command uint64
	done    chan error
}

func newSession(s *Consumers, key meta.PartitionKey) *session {
	return &session{
		s: s, key: key, parts: map[uint64]*partitionConsumer{}, urgent: make(chan struct{}, 1), leader: -1,
		epoch: -1,
	}
}

// registerLocked gives a consumer its ID in the session.
func (x *session) registerLocked(p *partitionConsumer) {
	x.nextID++
	p.id = x.nextID
	x.parts[p.id] = p
	x.s.rememberClient(p)
}

// addLocked numbers a command and queues it. The first command opens a session.
func (x *session) addLocked(c ledger.Command) {
	if x.number == 0 {
		x.number = x.newNumberLocked()
		x.last = 1
		x.commands = append(x.commands, ledger.Command{Kind: ledger.Open, Session: x.idLocked(), Seq: 1})
	}
	x.last++
	c.Session, c.Seq = x.idLocked(), x.last
	x.commands = append(x.commands, c)
}

func (x *session) idLocked() ledger.Session {
	return ledger.Session{Broker: x.s.Self, Number: x.number}
}

// waitLocked returns a channel that yields nil when the last command is committed, or an error if the session ends
// first.
func (x *session) waitLocked() <-chan error {
	w := waiter{x.number, x.last, make(chan error, 1)}
	x.waiters = append(x.waiters, w)
	return w.done
}

// FlushAcks waits until this broker's outcomes and other commands for a partition are committed. The leader's answers
// then include the messages that a client has just requeued.
func (s *Consumers) FlushAcks(ctx context.Context, key meta.PartitionKey) error {
	if x := s.knownSession(key); x != nil {
		return x.flush(ctx)
	}
	return nil
}

// flush waits until all commands so far are committed.
func (x *session) flush(ctx context.Context) error {
	x.mu.Lock()
	x.takeSettledLocked()
	if len(x.commands) == 0 {
		x.mu.Unlock()
		return nil
	}
	committed := x.waitLocked()
	x.sendLocked(true)
	x.mu.Unlock()
	select {
	case <-committed: //nolint:errcheck // after an error the session has ended, and what it held has returned
		return nil
	case <-x.s.Ctx.Done():
		return host.ErrStopping
	case <-ctx.Done():
		return ctx.Err()
	}
}

// sendLocked starts the sender. Unless urgent is set, it may wait briefly for more acknowledgements.
func (x *session) sendLocked(urgent bool) {
	if urgent {
		work.Signal(x.urgent)
	}
	if !x.sending {
		x.sending = true
		x.s.Go(x.send)
	}
}

// send sends commands until all are committed.
func (x *session) send() {
	pause := host.Backoff()
	for {
		x.mu.Lock()
		if len(x.commands) == 0 && len(x.settling) > 0 {
			gather := x.beginGatherLocked()
			x.mu.Unlock()
			select {
			case <-x.urgent:
			case <-time.After(gather):
			case <-x.s.Ctx.Done():
				return
			}
			x.mu.Lock()
			x.lazy = false
		}
		select {
		case <-x.urgent: // this request takes everything that is urgent, so later acknowledgements may wait again
		default:
		}
		x.takeSettledLocked()
		if len(x.commands) == 0 {
			x.sending = false
			x.mu.Unlock()
			return
		}
		number := x.number
		some := x.nextCommandsLocked()
		payload := rpc.Request(x.key, rpc.OpCommands)
		payload = ledger.AppendCommands(payload, some)
		aheadInterval := x.aheadIntervalLocked()
		x.mu.Unlock()

		sent := time.Now()
		answer, err := x.ask(payload, aheadInterval)
		if errors.Is(err, rpc.ErrDeleted) {
			x.end()
			return
		}
		var status rpc.Status
		if err == nil {
			status, err = rpc.ReadStatus(answer)
		}
		if err != nil {
			if x.s.Sleep(pause.Next()) != nil {
				return
			}
			continue
		}
		pause.Reset()
		x.mu.Lock()
		x.commitTimes = [2]time.Duration{x.commitTimes[1], time.Since(sent)}
		if x.number == number {
			x.ready = status.Ready
			if status.Session == number && status.Open {
				x.refuseLocked(status.Refusals)
				x.commitLocked(status.LastCommand)
				x.noteDrainsLocked(status.Drains)
			} else {
				x.restartLocked(status.Session)
			}
		}
		x.mu.Unlock()
	}
}

// nextCommandsLocked returns the commands for one request.
func (x *session) nextCommandsLocked() []ledger.Command {
	n := 0
	for size := 0; n < min(len(x.commands), sendAtOnce) && size < ledger.MaxFrame; n++ {
		size += x.commands[n].Annotations.Size()
	}
	return x.commands[:n]
}

// beginGatherLocked returns how long the collected outcomes may wait for others.
func (x *session) beginGatherLocked() time.Duration {
	x.lazy = !slices.ContainsFunc(x.settling, func(p *partitionConsumer) bool { return !p.lazy() })
	if x.lazy {
		return gatherLazyAcks
	}
	if x.ordered {
		return gatherAcks
	}
	// A single slow commit, such as the one that wakes a partition, is no sign of load.
	commit := min(x.commitTimes[0], x.commitTimes[1])
	return min(max(gatherAcks, gatherCommits*commit), gatherLazyAcks)
}

// takeSettledLocked turns the outcomes that all consumers have collected into commands.
func (x *session) takeSettledLocked() {
	for i, p := range x.settling {
		x.settling[i] = nil
		p.takeSettledLocked()
	}
	x.settling = x.settling[:0]
}

// refuseLocked handles the consumers that the ledger has refused to attach.
func (x *session) refuseLocked(list []rpc.AttachRefusal) {
	for _, r := range list {
		p := x.parts[r.Consumer]
		if p == nil || p.refused != nil {
			continue
		}
		p.refused = r.Reason.Err(p.consumer.o.Queue)
		// The consumer was attached in an earlier session, so no call of Consume is waiting for this error.
		if p.base > 0 || p.received > 0 {
			delete(x.parts, p.id)
			x.s.Go(func() { p.consumer.cancelByServer(p.refused) })
		}
	}
}

// commitLocked drops the committed commands, whose sequence numbers are at most `last`, and notifies their waiters.
func (x *session) commitLocked(last uint64) {
	n := 0
	for n < len(x.commands) && x.commands[n].Seq <= last {
		x.annotated -= x.commands[n].Annotations.Size()
		n++
	}
	if x.commands = x.commands[n:]; len(x.commands) == 0 {
		x.commands = nil
	}
	kept := x.waiters[:0]
	for _, w := range x.waiters {
		if w.command <= last {
			w.done <- nil
		} else {
			kept = append(kept, w)
		}
	}
	x.waiters = kept
}

// restartLocked opens a new session after the ledger has ended the current session and requeued its messages. The
// argument `seen` is the latest session number that the ledger knows, or 0.
func (x *session) restartLocked(seen uint64) {
	for _, w := range x.waiters {
		w.done <- rpc.ErrSessionEnded
	}
	x.waiters, x.commands, x.settling = nil, nil, x.settling[:0]
	x.number, x.annotated = 0, 0
	if seen > 0 {
		x.s.raiseIncarnation(seen)
	}
	for id, p := range x.parts {
		if !p.restartLocked() {
			delete(x.parts, id)
		}
	}
}

// end cancels all consumers, because the queue was deleted.
func (x *session) end() {
	x.mu.Lock()
	x.deleted, x.sending = true, false
	for _, w := range x.waiters {
		w.done <- rpc.ErrDeleted
	}
	x.waiters, x.commands, x.settling = nil, nil, nil
	parts := x.parts
	x.parts = map[uint64]*partitionConsumer{}
	for _, p := range parts {
		p.dropLocked(len(p.buffer))
	}
	x.mu.Unlock()
	x.s.dropSession(x)
	for _, p := range parts {
		p.consumer.cancelByServer(rpc.ErrDeleted)
	}
}

// wake wakes the consumers that have buffered deliveries.
func (x *session) wake() {
	var list []*queueConsumer
	x.mu.Lock()
	for _, p := range x.parts {
		if len(p.buffer) > 0 {
			list = append(list, p.consumer)
		}
	}
	x.mu.Unlock()
	for _, c := range list {
		c.o.Wake()
	}
}
