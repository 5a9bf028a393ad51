package usage

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
)

// This file has a broker's side of its exchanges with the ledger. Both sides send only what has changed.

const (
	// reportEvery is the interval of the reports while any team has a limit, and idleReportEvery the one without.
	reportEvery     = 250 * time.Millisecond
	idleReportEvery = 2 * time.Second
	// minReportGap bounds the rate of the reports that waiting clients cause.
	minReportGap  = 20 * time.Millisecond
	reportTimeout = 2 * time.Second
	// measureAllEvery is how often the partitions of teams without a storage limit are measured.
	measureAllEvery = 5 * time.Second
)

var methodReport = calls.Method[report, answer]{Kind: wire.KindUsage, Name: "report"}

type report struct {
	// Number rises with each report of a broker, so that the ledger can ignore one that was overtaken.
	Number  uint64            `json:"number"`
	Full    bool              `json:"full,omitempty"` // nothing is omitted for being unchanged
	Sizes   []partitionSize   `json:"sizes,omitempty"`
	Demands map[string]demand `json:"demands,omitempty"`
}

type partitionSize struct {
	Topic     []byte `json:"t"`
	Partition int32  `json:"p,omitempty"`
	Bytes     int64  `json:"b,omitempty"`
	Leading   bool   `json:"l,omitempty"`
}

// demand describes one team on one broker.
type demand struct {
	Connections int64 `json:"connections,omitempty"`
	Joining     int64 `json:"joining,omitempty"`
	Wanted      int64 `json:"wanted,omitempty"`   // the bytes of the writes that wait for room
	Unstored    int64 `json:"unstored,omitempty"` // the bytes that have room, and are on their way to a log

	// Slice is what is left of an earlier grant. Only a full report has it, for a ledger that does not know the grant.
	Slice int64 `json:"slice,omitempty"`

	// These are differences to the previous report.
	Spent   int64    `json:"spent,omitempty"`
	Charged [2]int64 `json:"charged,omitzero"` // by Direction
}

type answer struct {
	// WantsFull asks for a full report. The ledger has ignored this one.
	WantsFull bool `json:"wants_full,omitempty"`
	// Ready is false while a new ledger collects reports. The brokers keep what they were granted before.
	Ready  bool             `json:"ready,omitempty"`
	Grants map[string]grant `json:"grants,omitempty"`
}

// grant is what one team may do on one broker.
type grant struct {
	Limits *meta.TeamLimits `json:"limits"` // from which the rest was computed; nil before the first grant

	Slice int64 `json:"slice,omitempty"` // the bytes that the broker may write after its report
	Free  int64 `json:"free,omitempty"`  // the limit minus what is stored; may be negative

	Connections        int64    `json:"connections,omitempty"` // how many the broker may have
	ConnectedElsewhere int64    `json:"elsewhere,omitempty"`
	Backlog            [2]int64 `json:"backlog,omitzero"` // by Direction; see bucket
}

// exchanger is the state of exchangeLoop.
type exchanger struct {
	asked       chan struct{} // signals that a goroutine waits for an exchange
	measuresAll atomic.Bool   // the next exchange must measure all partitions
	inTouch     atomic.Bool   // the last exchange has reached a ledger that is ready

	mu   sync.Mutex    // guards next
	next chan struct{} // closed after the next exchange that has not begun yet

	// Only the loop uses these fields.
	number                          uint64
	inStep                          bool  // the ledger has all earlier reports
	controller                      int32 // that has received them
	sizes                           map[meta.PartitionKey]cluster.ReplicaSize
	reported, measured, measuredAll time.Time
	limited                         limitedTeams
	limitedTopics                   []*meta.Topic // of the teams with a storage limit
	topicsOf                        *meta.Image
}

func (e *exchanger) init() {
	e.asked = make(chan struct{}, 1)
	e.next = make(chan struct{})
	e.sizes = map[meta.PartitionKey]cluster.ReplicaSize{}
}

// await causes an exchange and waits for it. It reports whether the ledger has answered.
func (e *exchanger) await(ctx context.Context) bool {
	e.mu.Lock()
	done := e.next
	e.mu.Unlock()
	work.Signal(e.asked)

	select {
	case <-done:
		return e.inTouch.Load()
	case <-ctx.Done():
		return false
	}
}

// limitedTeams has the teams with a limit that the ledger enforces.
type limitedTeams struct {
	from   *meta.Parameters
	limits map[string]*meta.TeamLimits
}

func (l *limitedTeams) follow(img *meta.Image) {
	if l.from == img.Parameters {
		return
	}

	next := map[string]*meta.TeamLimits{}
	for vhost := range img.VHosts {
		limits := img.TeamLimits(vhost)
		limits.Partitions = meta.NoLimit // The metadata enforces it.
		if old := l.limits[vhost]; old != nil && *old == limits {
			next[vhost] = old // Grants are compared with this pointer.
		} else if limits != meta.NoTeamLimits {
			next[vhost] = &limits
		}
	}
	l.from = img.Parameters
	l.limits = next
}

func (s *Service) exchangeLoop(ctx context.Context) {
	e := &s.exchange
	for s.awaitActive(ctx) {
		isAsked := false
		select {
		case <-e.asked:
			isAsked = true
		case <-time.After(reportEvery - minReportGap):
		case <-ctx.Done():
			return
		}

		img := s.o.Node.Image()
		e.limited.follow(img)
		if !isAsked && len(e.limited.limits) == 0 && time.Since(e.reported) < idleReportEvery {
			continue
		}

		e.mu.Lock()
		done := e.next
		e.next = make(chan struct{})
		e.mu.Unlock()

		ready, err := s.exchangeOnce(ctx, img)
		if errors.Is(err, errWantsFull) {
			ready, err = s.exchangeOnce(ctx, img)
		}
		e.inTouch.Store(ready)
		close(done)

		pause := minReportGap
		if err != nil {
			s.o.Logger.Debug("Reporting the use of virtual hosts", "err", err)
			pause = reportEvery
		}
		_ = retry.Sleep(ctx, pause) // The loop's condition sees the end of ctx.
	}
}

var errWantsFull = errors.New("the ledger lacks earlier reports")

// exchangeOnce sends a report, and applies the answer.
func (s *Service) exchangeOnce(ctx context.Context, img *meta.Image) (ready bool, _ error) {
	e, node := &s.exchange, s.o.Node
	controller := node.Controller()
	e.reported = time.Now()
	if controller != node.Self() {
		s.ledger.reset()
	}
	if controller < 0 {
		return false, calls.ErrNoController
	}

	// Take the demands before the sizes, so that a write is in both rather than in neither.
	e.number++
	r := report{Number: e.number, Full: !e.inStep || controller != e.controller, Demands: map[string]demand{}}
	teams := s.allTeams()
	for _, t := range teams {
		if d, known := t.takeDemand(r.Full); !known || r.Full {
			r.Demands[t.name] = d
		}
	}
	r.Sizes = s.measure(img, r.Full)

	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	a, err := methodReport.Call(ctx, node, controller, r)
	if err == nil && a.WantsFull {
		err = errWantsFull
	}
	e.inStep = err == nil
	e.controller = controller
	if err != nil {
		for _, t := range teams {
			t.keepUnreported(r.Demands[t.name])
		}
		return false, err
	}

	now := time.Now()
	for vhost, g := range a.Grants {
		s.Team(vhost).follow(g, now)
	}
	return a.Ready, nil
}

// measure returns the sizes of the local replicas that are due and have changed, or of all that are not empty.
func (s *Service) measure(img *meta.Image, full bool) (changed []partitionSize) {
	e, now := &s.exchange, time.Now()
	visit := func(t *meta.Topic) {
		for i := range t.Partitions {
			key := meta.PartitionKey{Topic: t.ID, Partition: int32(i)}
			size, known := s.o.Node.ReplicaSize(key)
			last, reported := e.sizes[key]
			if !known || size == last || (size.Bytes == 0 && !reported) {
				continue
			}
			e.sizes[key] = size
			changed = append(changed, partitionSize{t.ID[:], key.Partition, size.Bytes, size.Leading})
		}
	}

	if full {
		clear(e.sizes)
	}
	switch {
	case e.measuresAll.Swap(false) || full || now.Sub(e.measuredAll) >= measureAllEvery:
		e.measuredAll = now
		maps.DeleteFunc(e.sizes, func(key meta.PartitionKey, _ cluster.ReplicaSize) bool {
			return img.TopicByID(key.Topic) == nil
		})
		for t := range img.Topics() {
			if !t.Internal {
				visit(t)
			}
		}
	case now.Sub(e.measured) >= reportEvery/2:
		e.measured = now
		for _, t := range e.topicsWithLimit(img) {
			visit(t)
		}
	}
	return changed
}

func (e *exchanger) topicsWithLimit(img *meta.Image) []*meta.Topic {
	if e.topicsOf == img {
		return e.limitedTopics
	}

	e.topicsOf = img
	e.limitedTopics = nil
	if len(e.limited.limits) == 0 {
		return nil
	}
	for t := range img.Topics() {
		if limits := e.limited.limits[t.VHost()]; limits != nil && limits.Storage != meta.NoLimit {
			e.limitedTopics = append(e.limitedTopics, t)
		}
	}
	return e.limitedTopics
}

var errNotController = errors.New("the broker is not the controller")

func (s *Service) serveReport(_ context.Context, from int32, r report) (answer, error) {
	node := s.o.Node
	if node.Controller() != node.Self() {
		return answer{}, errNotController
	}
	return s.ledger.exchange(node.Image, node.LiveBrokers(), from, r, time.Now()), nil
}
