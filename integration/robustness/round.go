//go:build robustness

package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/retry"
)

// environment is one cluster that is used for many rounds.
type environment struct {
	shares  bool // a share group runs in addition to the other loads
	ctx     context.Context
	c       *harness.Cluster
	net     *harness.Network // nil if the brokers use loopback
	noNet   error            // why links cannot be cut
	noDisk  error            // why disks cannot be filled
	sum     *summary
	topic   string // the topic of the current round
	load    *harness.Load
	queues  *harness.QueueLoad
	writers []harness.Writer
	delayed map[int]bool // brokers whose packets are delayed
	mayExit map[int]bool // brokers that may exit because of an injected fault
	dir     string       // the parent of the brokers' data directories and logs

	clusters int // the number of concurrent clusters, including this one

	clockWrong bool // the clock of a broker is wrong

	sleepTime   time.Duration         // of the current round
	scraped     map[int]processCounts // by broker
	roundSleeps harness.SleepCounts   // the sleeps and wakes of the current round
}

func (e *environment) log(format string, args ...any) { e.sum.log(e.topic, format, args...) }

func (e *environment) stuck() { e.sum.update(func() { e.sum.Stuck++ }) }

// violation is a broken guarantee, with its proof.
type violation struct {
	what  string
	proof []string
	round int    // the round in which it was found, or -1
	only  string // the value of -only that reproduces the round, if some kinds of faults were already complete
}

func (v *violation) Error() string { return v.what }

func violated(err error, format string, args ...any) error {
	v := &violation{what: fmt.Sprintf(format, args...), round: -1}
	if err != nil {
		v.proof = append(v.proof, err.Error())
	}
	return v
}

func (e *environment) timeout(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(e.ctx, d)
	context.AfterFunc(ctx, cancel)
	return ctx
}

// After all faults have ended, partitions must accept writes within stuckWrites, and replicas must catch up within
// stuckReplica.
const (
	stuckWrites  = 60 * time.Second
	stuckReplica = 90 * time.Second
)

// run performs one round. It puts a new topic under load, injects faults for about the given duration, ends the faults,
// checks the history and deletes the topic.
func (e *environment) run(p plan, length time.Duration) (err error) {
	defer func() {
		if v, ok := errors.AsType[*violation](err); ok {
			v.round = p.round
		}
	}()
	e.topic = fmt.Sprintf("round-%d", p.round)
	e.log("%v", p)
	if err := e.createTopic(e.topic, partitions); err != nil {
		return err
	}
	idle, err := e.startIdle(p)
	if err != nil {
		return err
	}
	defer func() { _ = idle.Stop(stuckWrites) }() // It has stopped already unless the round fails.
	checkOutcomes, stopOutcomes, err := e.startOutcomes(p.round)
	if err != nil {
		return err
	}
	defer stopOutcomes()
	load := harness.LoadOptions{Producers: 2, InFlight: 64, RecordSize: 400, Pace: 700 * time.Microsecond, Readers: 1, Delete: 2 * time.Second}
	rolled := slices.ContainsFunc(p.kinds, func(k *kind) bool { return k.rolled })
	if rolled {
		load.RecordSize, load.Pace = 16000, 4*time.Millisecond
	}
	load.Pace = min(load.Pace*time.Duration(e.clusters*e.clusters), max(load.Pace, 50*time.Millisecond))
	load.Pace, load.Burst = e.rhythm(p, load.Pace)
	e.load, err = e.c.StartLoad(e.topic, partitions, load)
	if err != nil {
		return violated(err, "no producer gets an id")
	}
	checkShares, stopShares, err := e.startShares(p.round)
	defer stopShares()
	if err != nil {
		return errors.Join(err, e.load.Stop(stuckWrites))
	}
	small, err := e.startSmall(fmt.Sprintf("small-%d", p.round))
	if err == nil {
		err = e.startQueues(p)
	}
	routing := e.c.StartRoutingLoad(fmt.Sprintf("subscriber-%d", p.round), time.Duration(e.clusters)*200*time.Millisecond)
	if err == nil {
		err = e.waitProgress()
	}
	if err == nil && rolled {
		err = e.waitRolled()
	}
	if err == nil {
		err = e.faults(p, length)
	}
	if err == nil {
		err = e.heal()
	}
	if checked := e.checkRouting(routing); err == nil {
		err = checked
	}
	if err == nil {
		if err = e.waitProgress(); err != nil {
			e.stuck()
			err = violated(err, "a partition or a queue is stuck after every fault has ended")
		}
	}
	if err == nil {
		if err = e.waitCaughtUp(); err != nil {
			err = violated(err, "a replica does not catch up after all faults have ended")
		}
	}
	if stopped := e.load.Stop(stuckWrites); err == nil && stopped != nil {
		err = violated(stopped, "a client saw what it should not")
	}
	if small != nil {
		if checked := small.check(e, err == nil); err == nil {
			err = checked
		}
	}
	if err == nil {
		err = e.checkQueues()
	}
	if err == nil {
		err = checkOutcomes()
	}
	if err == nil {
		err = checkShares()
	}
	if err == nil {
		err = e.checkIdle(p, idle)
	}
	if err != nil {
		if e.queues != nil {
			e.queues.Stop()
		}
		return err
	}
	final, err := e.c.ReadAll(e.timeout(stuckWrites), e.topic, partitions)
	if err != nil {
		return violated(err, "what was acknowledged cannot be read")
	}
	e.sum.update(func() {
		e.sum.Operations += e.load.History.Operations()
		e.sum.Acked += e.load.History.Count()
	})
	if found := e.load.History.Check(final); len(found) > 0 {
		v := &violation{what: fmt.Sprintf("%d violations in the history of %s", len(found), e.topic)}
		for _, f := range found {
			v.proof = append(v.proof, f.String())
		}
		return v
	}
	if err := e.scanLogs(); err != nil {
		return err
	}
	return e.deleteTopics(e.topic, small.topic, idle.Topic)
}

// waitRolled waits until every broker has a closed segment and a checkpoint.
func (e *environment) waitRolled() error {
	ctx := e.timeout(stuckWrites)
	for _, n := range e.c.Nodes {
		for _, kind := range []string{"closed", "checkpoint"} {
			for {
				found, err := n.Files(kind, e.topic)
				if err != nil {
					return err
				}
				if len(found) > 0 {
					break
				}
				if err := e.checkAllRunning(); err != nil {
					return err
				}
				if ctx.Err() != nil {
					return violated(errors.New(n.Tail(3000)), "broker %d has no %s file of %s, though all is well and its partitions take writes", n.ID, kind, e.topic)
				}
				e.sleep(50 * time.Millisecond)
			}
		}
	}
	return nil
}

// faults runs the plan's steps for about the given duration.
func (e *environment) faults(p plan, length time.Duration) error {
	end := time.Now().Add(length)
	var pending []func() error
	flush := func() error {
		var errs []error
		for _, undo := range pending {
			errs = append(errs, undo())
		}
		pending = nil
		return errors.Join(errs...)
	}
	together := 0 // the number of faults started since the cluster was last free of faults
	for _, s := range p.steps {
		if time.Now().After(end) || e.ctx.Err() != nil {
			break
		}
		e.sleep(s.pause)
		if s.kind.alone && len(pending) > 0 {
			if err := e.settle(flush, s, together, nil); err != nil {
				return err
			}
			together = 0
		}
		if s.kind.damages {
			if err := e.waitCaughtUp(); err != nil {
				return violated(err, "a replica does not catch up after all faults have ended")
			}
		}
		if s.kind.single && len(pending) == 0 {
			if err := e.waitReturned(); err != nil {
				return violated(err, "a broker does not return after all faults have ended")
			}
		}
		if together == 0 {
			e.countSleeps()
			e.load.ResetGaps()
		}
		n := e.target(s)
		undo, did, err := s.kind.begin(e, s, n)
		if errors.Is(err, errNothing) {
			pending = append(pending, undo)
			if len(pending) == 1 {
				if err := e.settle(flush, s, 0, nil); err != nil {
					return err
				}
			}
			continue
		}
		if err != nil {
			return fmt.Errorf("%s: %w", s.kind.name, err)
		}
		e.sum.fault(s.kind.name)
		e.log("%s: %s, for %v", s.kind.name, did, s.hold.Round(time.Millisecond))
		pending = append(pending, undo)
		together++
		e.sleep(s.hold)
		if s.overlap && len(pending) < 4 {
			continue
		}
		if err := e.settle(flush, s, together, n); err != nil {
			return err
		}
		together = 0
	}
	return flush()
}

// settle ends the active faults and waits until every partition accepts writes again. The argument damaged is the
// broker that the step s acted on.
func (e *environment) settle(flush func() error, s step, together int, damaged *harness.Node) error {
	if err := flush(); err != nil {
		return fmt.Errorf("ending %s: %w", s.kind.name, err)
	}
	if err := e.waitProgress(); err != nil {
		if e.ctx.Err() != nil {
			return e.ctx.Err()
		}
		e.stuck()
		return violated(err, "a partition or a queue is stuck after %s had ended", s.kind.name)
	}
	var gap time.Duration
	for p := range int32(partitions) {
		gap = max(gap, e.load.Gap(p))
	}
	if together > 1 || (together == 1 && !s.kind.liveness) {
		name := s.kind.name
		if together > 1 {
			name = overlapping
		}
		e.sum.gap(name, gap)
		e.log("    longest write gap %v", gap.Round(time.Millisecond))
	}
	if found := e.load.History.Violations(); len(found) > 0 {
		return violated(errors.New(found[0].String()), "the history is wrong during %s", s.kind.name)
	}
	if !s.kind.damages || damaged == nil {
		return nil
	}
	if err := e.waitCaughtUp(); err != nil {
		if e.ctx.Err() != nil {
			return e.ctx.Err()
		}
		return violated(errors.Join(err, errors.New(damaged.Tail(3000))), "broker %d does not catch up after %s", damaged.ID, s.kind.name)
	}
	return nil
}

// waitProgress waits until every partition accepts records, and every queue accepts and delivers messages.
func (e *environment) waitProgress() error {
	ctx := e.timeout(stuckWrites)
	if err := e.load.WaitAcks(ctx); err != nil {
		return err
	}
	return e.queues.WaitProgress(ctx)
}

// waitReturned waits until all brokers are ready, and their replicas have caught up.
func (e *environment) waitReturned() error {
	if err := e.c.WaitReady(e.timeout(stuckWrites)); err != nil {
		return err
	}
	return e.waitCaughtUp()
}

// waitCaughtUp waits until all replicas have caught up.
func (e *environment) waitCaughtUp() error {
	ctx := e.timeout(stuckReplica)
	err := e.c.WaitCaughtUp(ctx, e.topic, partitions)
	if err == nil {
		err = e.c.WaitCaughtUp(ctx, e.idleTopic(), idlePartitions)
	}
	for _, name := range e.queues.Names() {
		if err == nil {
			err = e.c.WaitCaughtUp(ctx, name, 1)
		}
	}
	return err
}

// target returns the broker that a step acts on.
func (e *environment) target(s step) *harness.Node {
	if s.node > 0 {
		return e.c.Nodes[s.node-1]
	}
	if id, err := e.c.Leader(e.timeout(2*time.Second), e.topic, s.partition); err == nil {
		if n := e.c.Node(id); n != nil {
			return n
		}
	}
	return e.c.Nodes[int(s.seed%brokers)]
}

func (e *environment) sleep(d time.Duration) {
	_ = retry.Sleep(e.ctx, d)
}

// heal ends all faults and waits until all brokers are ready.
func (e *environment) heal() error {
	var errs []error
	if e.net != nil {
		errs = append(errs, e.net.Heal())
	}
	for _, n := range e.c.Nodes {
		errs = append(errs, n.SetFaults(harness.Faults{}))
		if n.Running() {
			_ = n.Resume()
		} else if e.mayExit[n.ID] {
			errs = append(errs, n.Start())
		}
	}
	clear(e.mayExit)
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if err := e.c.WaitReady(e.timeout(stuckWrites)); err != nil {
		return violated(err, "a broker is not ready after every fault has ended")
	}
	return e.checkAllRunning()
}

// checkAllRunning returns a violation if a broker has exited unexpectedly.
func (e *environment) checkAllRunning() error {
	for _, n := range e.c.Nodes {
		if !n.Running() {
			return violated(errors.New(n.Tail(3000)), "broker %d exited unexpectedly", n.ID)
		}
	}
	return nil
}

// bundle writes the output of `balsa debug bundle` into the cluster's directory.
func (e *environment) bundle(bin string) {
	args := []string{"debug", "bundle", "--timeout", "10s", "--output", filepath.Join(e.dir, "bundle.tar.gz")}
	for _, n := range e.c.Nodes {
		args = append(args, "--http", n.HTTPAddr)
	}
	if out, err := exec.Command(bin, args...).CombinedOutput(); err != nil {
		e.log("no bundle: %v: %s", err, out)
	}
}

// scanLogs looks for panics in the brokers' logs, and trims the logs.
func (e *environment) scanLogs() error {
	for _, n := range e.c.Nodes {
		if n.Printed("\npanic:") || n.Printed("\nfatal error:") {
			return violated(errors.New(n.Tail(6000)), "broker %d panicked", n.ID)
		}
		if err := n.TrimLog(16 << 20); err != nil {
			return err
		}
	}
	return nil
}

func (e *environment) createTopic(name string, partitions int32) error {
	segment, retention := "1048576", "3600000" // an hour; see maxJump
	// A broker whose clock jumped back sees timestamps in the future, and like Kafka would reject those records.
	ahead := "9223372036854775807"
	return e.until("no topic can be created", func(ctx context.Context) error {
		err := e.c.CreateTopic(ctx, name, partitions, brokers, map[string]*string{
			"segment.bytes": &segment, "retention.ms": &retention, "message.timestamp.after.max.ms": &ahead,
		})
		if err != nil && strings.Contains(err.Error(), "already exists") {
			return nil
		}
		return err
	})
}

// until retries f until it returns nil. It returns a violation if that takes longer than stuckWrites.
func (e *environment) until(violation string, f func(ctx context.Context) error) error {
	ctx := e.timeout(stuckWrites)
	if err := harness.Until(ctx, 100*time.Millisecond, "too late", func() error { return f(ctx) }); err != nil {
		return violated(err, "%s", violation)
	}
	return nil
}

func (e *environment) deleteTopics(names ...string) error {
	cl, err := e.c.Client()
	if err != nil {
		return err
	}
	defer cl.Close()
	return e.until("topics cannot be deleted", func(ctx context.Context) error {
		resp, err := kadm.NewClient(cl).DeleteTopics(ctx, names...)
		if err == nil {
			err = resp.Error()
		}
		if err != nil && strings.Contains(err.Error(), "UNKNOWN_TOPIC") {
			return nil
		}
		return err
	})
}
