package pop

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

// The leader reports the start of a ledger to the group's coordinator, and learns of resets and deletions from the
// answer. See group.Anchor.

const (
	// reportTime is how soon a report follows the use of a ledger. The coordinator handles the reports of a group one
	// at a time, so a topic gets at least reportTimeEach for each of its partitions.
	reportTime     = time.Second
	reportTimeEach = 20 * time.Millisecond
	// trustTime is how long a ledger may be unused before a delivery waits for a report. It exceeds idleTime, so that a
	// waiting consumer never causes that delay.
	trustTime = 2 * idleTime
	// askTime limits a report.
	askTime = 2 * time.Second
)

var methodAnchor = method[group.AnchorRequest, group.Anchor]("anchor")

// serveAnchor runs on the coordinator.
func (s *Service) serveAnchor(ctx context.Context, r group.AnchorRequest) (group.Anchor, error) {
	anchor, err := s.o.Groups.Anchor(ctx, r)
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		return anchor, &meta.Error{Code: code.Code, Message: err.Error()}
	}
	return anchor, err
}

// prepare gives the group a ledger. It applies a reset that has happened while the ledger was unused, or before the
// consumer has started.
func (p *progress) prepare(ctx context.Context, started time.Time) error {
	current := func() (exists, trusted bool) {
		p.mu.Lock()
		defer p.mu.Unlock()
		recent := p.checked.After(started) && (p.reporting || time.Since(p.reported) < trustTime)
		return p.schedule != nil, p.schedule != nil && recent
	}
	if _, trusted := current(); trusted {
		return nil
	}

	p.anchoring.Lock()
	defer p.anchoring.Unlock()
	exists, trusted := current()
	if trusted {
		return ctx.Err()
	}

	// A group with a ledger keeps working without its coordinator.
	log := p.l.Log()
	initial := log.LastStableOffset()
	if (reader.Range{Start: log.LogStart(), Bytes: log.Summary().Size}).Young() {
		initial = 0
	}
	err := p.report(ctx, group.AnchorRequest{Used: true, Initial: &initial})
	if !exists {
		return err
	}
	return ctx.Err()
}

// used schedules a report. p.mu must be held.
func (p *progress) used() {
	if p.reporting {
		return
	}
	p.reporting = true

	l, delay := p.l, reportTime
	if t := l.s.o.Node.Image().TopicByID(l.key.Topic); t != nil {
		delay = max(delay, time.Duration(len(t.Partitions))*reportTimeEach)
	}
	time.AfterFunc(delay, func() {
		l.s.tasks.Go(func() { l.with(p.group, func(p *progress) { p.reportLater(true) }) })
	})
}

// reportLater is a report that no request waits for. If it follows a use and fails, it is repeated.
func (p *progress) reportLater(used bool) {
	p.anchoring.Lock()
	defer p.anchoring.Unlock()

	// A use from now on needs another report.
	p.mu.Lock()
	exists := p.schedule != nil
	if used {
		p.reporting, p.reported = false, time.Now()
	}
	p.mu.Unlock()
	if !exists {
		return
	}

	err := p.report(p.l.Context(), group.AnchorRequest{Used: used})
	if err != nil && used && refusal.KindOf(err) != refusal.Forbidden && p.l.Context().Err() == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.used()
	}
}

// report tells the coordinator where the ledger starts, and applies the answer. p.anchoring must be held.
func (p *progress) report(ctx context.Context, r group.AnchorRequest) error {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()

	// Only committed acknowledgements may move the offset.
	r.Group, r.Partition = p.group, p.l.key
	p.mu.Lock()
	if s := p.schedule; s != nil {
		r.Have = group.Anchor{ID: s.id, Offset: s.start()}
	}
	committed := p.l.Submitted()
	p.mu.Unlock()
	if err := committed(ctx); err != nil {
		return err
	}
	if err := p.l.Log().CheckRoom(memory.Tight); err != nil && r.Have.ID == 0 {
		return err
	}

	asked := time.Now()
	anchor, err := p.l.s.askCoordinator(ctx, r)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.checked = asked
	if err != nil { // The consumers that have waited for this report do not wait again.
		p.checked = time.Now()
	}
	if r.Used {
		p.reported = time.Now()
	}
	switch {
	case err != nil || anchor.ID == r.Have.ID:
	case anchor.ID == 0:
		p.replace(nil)
	default:
		p.replace(&ledger{id: anchor.ID, group: p.group, next: min(anchor.Offset, p.l.Log().LastStableOffset())})
	}
	return err
}

func (s *Service) askCoordinator(ctx context.Context, r group.AnchorRequest) (anchor group.Anchor, err error) {
	node, err := s.o.Groups.Find(ctx, r.Group)
	if err == nil {
		anchor, err = methodAnchor.Call(ctx, s.o.Node, node, r)
	}

	e, answered := errors.AsType[*meta.Error](err)
	switch {
	case err == nil:
		return anchor, nil
	case answered && (e.Code == kerr.UnknownMemberID.Code || e.Code == kerr.GroupIDNotFound.Code):
		return anchor, refusal.Errorf(refusal.Forbidden, "Kafka clients use a group of the same name")
	case answered && e.Code == kerr.PolicyViolation.Code:
		return anchor, refusal.Errorf(refusal.Forbidden, "the cluster or the team has no room for another group")
	}
	return anchor, fmt.Errorf("the coordinator of the group does not answer: %w", err)
}
