package mirror

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
)

const (
	// watchPeriod is how long the source of a promoted topic is watched.
	watchPeriod = 24 * time.Hour
	// shortPause is the least pause between rounds while they are hurried; see worker.pause.
	shortPause = 250 * time.Millisecond
	// changeTimeout bounds a round's changes to this cluster, such as the creation of topics.
	changeTimeout = time.Minute
	// refreshWait is how long an operation waits for a new round.
	refreshWait = 8 * time.Second
)

var (
	// errReplaced means that the mirror of a worker was deleted.
	errReplaced = errors.New("the mirror was deleted")
	// errAltered ends a round, so that the next one begins with the new settings.
	errAltered = errors.New("the settings of the mirror have changed during the round")
)

// worker runs the rounds of one mirror on the controller's leader. Everything that must outlast it is in the metadata.
type worker struct {
	s       *Service
	node    *cluster.Node
	log     *slog.Logger
	name    string
	created int64 // distinguishes the mirror from a later one of the same name
	cancel  context.CancelFunc
	wake    chan struct{} // starts the next round now

	// These fields belong to the goroutine of the rounds.
	source       *source // nil while disconnected
	pending      *round  // the oldest round whose records have not all arrived, or nil
	topics       map[meta.TopicID]*topicMemory
	temporary    map[meta.TopicID]bool // the source's temporary queues, which need not be described again
	definitions  definitionCopy
	declarations map[meta.TopicID]string // of the source's topics that are queues here; "" for an ordinary topic
	hurried      time.Time               // when the worker started or last created a topic or partition
	blocked      time.Time               // since when a reversal has had an obstacle that waiting does not remove, or zero
	// refusedReplacing says when replaceQueues has found a queue in use.
	refusedReplacing map[meta.TopicID]time.Time

	mu   sync.Mutex // guards view
	view view
}

// view is what a worker knows. Its maps and rounds are replaced, never modified.
type view struct {
	addresses  []string
	latest     *round // the last round that read the source's offsets, or nil
	err        error  // of the last round
	progress   progressMap
	groups     map[string]groupOutcome // from the last finished round
	completeAt time.Time
	skipped    map[meta.TopicID]bool // the topics that the last finished round left out, at least in part
	stale      map[meta.TopicID]bool // the queues among them that lack its ledger
	waiting    []string
	samples    []sample
	attempted  time.Time // when the last round began that has published its findings or has failed
	forced     bool      // the last promotion was forced; a mirror without topics has no link that records this
	cancelled  string    // see api.Mirror.Cancelled
}

func (s *Service) startWorker(ctx context.Context, m *meta.Mirror) *worker {
	ctx, cancel := context.WithCancel(ctx)
	w := &worker{
		s: s, node: s.node, log: s.log.With("mirror", m.Name), name: m.Name, created: m.CreatedAt, cancel: cancel,
		wake: make(chan struct{}, 1), topics: map[meta.TopicID]*topicMemory{}, hurried: time.Now(),
		refusedReplacing: map[meta.TopicID]time.Time{},
	}
	s.tasks.Go(func() { w.runRounds(ctx) })
	s.tasks.Go(func() { w.recordPromotions(ctx) })
	return w
}

// mirror returns the worker's mirror, or nil if it has been deleted.
func (w *worker) mirror(img *meta.Image) *meta.Mirror {
	if m := img.Mirror(w.name); m != nil && m.CreatedAt == w.created {
		return m
	}
	return nil
}

// checkUnaltered returns errAltered if the running round has outdated settings. A round calls it between reading the
// source and changing this cluster, because it would otherwise overwrite what has been excluded meanwhile.
func (w *worker) checkUnaltered() error {
	if m := w.mirror(w.node.Image()); m != nil && !maps.Equal(m.Settings, w.source.openedWith) {
		return errAltered
	}
	return nil
}

// update is Service.update for the worker's mirror.
func (w *worker) update(ctx context.Context, edit editor) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	return w.s.update(ctx, w.name, func(img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error {
		if m.CreatedAt != w.created {
			return errReplaced
		}
		return edit(img, m, c)
	})
}

// snapshot returns what the worker knows. The worker may be nil.
func (w *worker) snapshot() view {
	if w == nil {
		return view{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.view
}

// publish changes what the worker knows. The worker may be nil.
func (w *worker) publish(change func(*view)) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	change(&w.view)
}

// kick starts the next round without the pause. The worker may be nil.
func (w *worker) kick() {
	if w != nil {
		work.Signal(w.wake)
	}
}

// refresh waits up to refreshWait for a new round, so that an operation sees what the mirror lacks now.
func (s *Service) refresh(ctx context.Context, name string) {
	img, since := s.node.Image(), time.Now()
	if m := img.Mirror(name); m == nil || !needsSource(img, m) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, refreshWait)
	defer cancel()
	s.worker(name).kick()
	pause := retry.Backoff{Min: 5 * time.Millisecond, Max: 100 * time.Millisecond}
	for s.worker(name).snapshot().attempted.Before(since) {
		if pause.Wait(ctx) != nil {
			return
		}
	}
}

func (w *worker) runRounds(ctx context.Context) {
	defer w.disconnect()
	// A reversal creates its mirror before it closes the topics. A round in between would copy from the standby into
	// the primary, and so bring back what was deleted here.
	for w.s.closing.Load() > 0 {
		if retry.Sleep(ctx, 20*time.Millisecond) != nil {
			return
		}
	}
	for {
		img := w.node.Image()
		m := w.mirror(img)
		if m == nil {
			return
		}
		settings := config.ResolveMirror(m.Settings)
		pause, err := settings.Refresh, error(nil)
		if needsSource(img, m) {
			pause, err = w.runRound(ctx, img, m, settings)
		} else {
			w.rest(ctx, m)
		}
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, errAltered) {
			continue
		}
		w.report(err)
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
		case <-time.After(pause):
		}
	}
}

// needsSource reports whether a mirror has anything to copy or to watch.
func needsSource(img *meta.Image, m *meta.Mirror) bool {
	needs := m.Phase.Copies() || m.Reverse != "" || owns(m, fenceDue)
	for t := range img.MirrorTopics(m.Name) {
		if t.Mirror.Phase == meta.MirrorClosed {
			return false // the other cluster is still copying from this one
		}
		needs = needs || watched(t)
	}
	return needs && !m.Paused && !isFenced(m)
}

// watched reports whether the source of a promoted topic is still watched.
func watched(t *meta.Topic) bool {
	return t.Mirror.Phase == meta.MirrorOpening ||
		(t.Mirror.Phase == meta.MirrorPromoted && time.Since(time.UnixMilli(t.Mirror.PromotedAt)) < watchPeriod)
}

// rest takes the place of a round while the source is not needed. Only a paused mirror keeps what it knew about the
// source.
func (w *worker) rest(ctx context.Context, m *meta.Mirror) {
	w.disconnect()
	w.pending = nil
	progress := w.s.gather(ctx, w.name)
	w.publish(func(v *view) {
		if !m.Paused {
			*v = view{addresses: v.addresses}
		}
		v.progress, v.waiting, v.samples = progress, nil, nil
	})
}

// runRound reads the source, and waits for the records that the round needs. It returns the rest of the pause.
func (w *worker) runRound(
	ctx context.Context, img *meta.Image, m *meta.Mirror, settings *config.Mirror,
) (pause time.Duration, err error) {
	began := time.Now()
	r, err := w.read(ctx, m, settings)
	if errors.Is(err, errAltered) {
		return 0, err
	}
	if err != nil {
		defer w.disconnect() // the next round reads the credentials again
	}
	if err == nil && (w.pending == nil || w.pending.isObsolete(r)) {
		w.pending = r
	}
	next := time.Now().Add(w.pause(img, m, settings))
	for backoff := (retry.Backoff{Min: 20 * time.Millisecond, Max: time.Second}); ; {
		progress := w.s.gather(ctx, w.name)
		waiting, failed := w.settle(ctx, r, progress)
		if r != nil && r.unfenced != "" {
			waiting = append(waiting, r.unfenced)
		}
		w.publish(func(v *view) { v.progress, v.waiting, v.attempted = progress, waiting, began })
		if w.pending == nil || len(w.wake) > 0 || !time.Now().Before(next) ||
			retry.Sleep(ctx, min(backoff.Next(), time.Until(next))) != nil {
			w.sample()
			return time.Until(next), errors.Join(err, failed)
		}
	}
}

// pause returns the time between rounds. It is shorter during a promotion, and at first after new topics, so that small
// topics leave their first copy quickly.
func (w *worker) pause(img *meta.Image, m *meta.Mirror, settings *config.Mirror) time.Duration {
	pause := min(settings.Refresh, max(shortPause, time.Since(w.hurried)))
	if m.Phase == meta.MirrorPromoting || m.Reverse != "" || len(topicsIn(img, m.Name, meta.MirrorPromoting)) > 0 {
		return min(pause, w.s.o.Quiet/5)
	}
	return pause
}

// report publishes the outcome of a round, and logs it if it has changed.
func (w *worker) report(err error) {
	before := w.snapshot().err
	w.publish(func(v *view) { v.err = err })
	switch {
	case err != nil && (before == nil || before.Error() != err.Error()):
		w.log.Warn("A round of a mirror failed, and will be repeated", "err", err)
	case err == nil && before != nil:
		w.log.Info("The rounds of a mirror succeed again")
	}
}

func (w *worker) connect(ctx context.Context, m *meta.Mirror) (err error) {
	if w.source != nil && maps.Equal(w.source.openedWith, m.Settings) {
		return nil
	}
	w.disconnect()
	if w.source, err = w.s.connect(ctx, m.Name, m.Settings, m.SourceClusterID); err != nil {
		return err
	}
	w.publish(func(v *view) { v.addresses = w.source.addresses })
	return nil
}

func (w *worker) disconnect() {
	if w.source != nil {
		w.source.Close()
		w.source = nil
	}
}
