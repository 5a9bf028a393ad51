package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/coordinator/lock"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
)

// The steps of a backup, in order. The controller begins a step when all brokers have finished the previous one.
const (
	stepHold         = "hold"          // hold the logs of the partitions that this broker leads
	stepPause        = "pause"         // pause the transaction coordinator
	stepMark         = "mark"          // note how far the records of ordinary topics and queues are consumed
	stepMarkInternal = "mark-internal" // note the ends of the internal topics, which have the groups' offsets
	stepLast         = "last"          // note the ends of all other logs
	stepLastSchemas  = "last-schemas"  // note the end of the schemas' topic again
	stepResume       = "resume"        // let transactions continue
	stepConfirm      = "confirm"       // verify the leaderships, and report what was noted
	stepUpload       = "upload"        // start to upload some partitions, and release the others
	stepPoll         = "poll"          // report the uploads that are complete
	stepEnd          = "end"
	stepRepair       = "repair" // upload lost tiered objects again; it needs no session
)

const (
	// maxPause limits how long a backup delays transactions, even if the controller fails.
	maxPause = 2 * time.Second
	// sessionTimeout is how long a broker holds its logs for a controller that has fallen silent.
	sessionTimeout = time.Minute
	// confirmTimeout limits the wait for the majorities of the partitions.
	confirmTimeout = 5 * time.Second
)

// stepRequest asks a broker to take a step of the backup attempt with the ID Session.
type stepRequest struct {
	Session uint64 `json:"session"`
	Step    string `json:"step"`
	// Version is the version of the metadata that the broker needs for stepHold and stepLast.
	Version uint64 `json:"version,omitempty"`
	// Topic is the name of the topic for stepLastSchemas, in each virtual host.
	Topic string `json:"topic,omitempty"`
	// Table has the partitions for stepUpload, each with its entry in an earlier backup, which may be empty.
	Table []byte `json:"table,omitempty"`
	// More means that another stepUpload follows with more partitions.
	More bool `json:"more,omitempty"`
	// Received is the number of finished partitions that the controller has, for stepPoll.
	Received int `json:"received,omitempty"`
	// Lost has the names of the objects for stepRepair.
	Lost map[string]bool `json:"lost,omitempty"`
}

// stepResult is the response to stepConfirm and stepPoll.
type stepResult struct {
	// Table has the confirmed partitions without their extents, or the next finished partitions.
	Table []byte `json:"table,omitempty"`
	// Unchanged lists the partitions of the transaction log in which nothing was decided during the pause.
	Unchanged  []int32        `json:"unchanged,omitempty"`
	Committing []int64        `json:"committing,omitempty"`
	Upload     uploadProgress `json:"upload"`

	// Older brokers do not send the remaining fields.

	// TakesPages means that the broker understands stepRequest.More.
	TakesPages bool `json:"takes_pages,omitempty"`
	// Fingerprints has an element for each confirmed partition, in the order of their keys. See fingerprints.
	Fingerprints []uint64 `json:"fingerprints,omitempty"`
	// Unreadable lists the tiered objects that the broker has failed to read for a consumer.
	Unreadable []string `json:"unreadable,omitempty"`
	// Begun is a table with the stored part of a log whose upload continues.
	Begun []byte `json:"begun,omitempty"`
}

// vouchesFor reports whether the broker need not compare its nth confirmed partition with an earlier entry.
func (r *stepResult) vouchesFor(n int, earlier *entry) bool {
	return n >= len(r.Fingerprints) || r.Fingerprints[n] == earlier.fingerprint()
}

// included reports whether backups contain a topic. Transactions and locks belong to the clients of the running
// cluster, and a restore ends them.
func included(t *meta.Topic) bool {
	return !t.Temporary() && t.Name != txn.Topic && t.Name != lock.Topic
}

// session is this broker's part in one attempt to make a backup.
type session struct {
	env         *env
	participant *participant
	id          uint64
	ctx         context.Context // ends with the session
	cancel      context.CancelFunc
	expiry      *time.Timer // ends a session that the controller has abandoned

	mu     iolock.Mutex // serializes the steps, and guards the fields below
	image  *meta.Image  // the image from which logs was built
	logs   []*ledLog
	paused *txn.Paused
	tasks  table // the pages of stepUpload so far
	upload *upload
}

// ledLog is a partition that this broker led when the session began, or since it was created.
type ledLog struct {
	key             meta.PartitionKey
	internal, queue bool
	losses          int32
	hold            *partition.Hold // nil while the partition has never been written, which keeps its replica unloaded
	mark            partition.Mark
	marked          bool
	last            uint64
}

// participant takes the steps of backups on this broker, in one session at a time.
type participant struct {
	env          *env
	writer       *writer
	transactions *txn.Coordinator // may be nil
	beforeStep   func(step string)
	pageWeight   int
	fingerprints fingerprints
	current      atomic.Pointer[session]
}

// replace ends the current session, and installs next, which may be nil.
func (p *participant) replace(next *session) {
	if old := p.current.Swap(next); old != nil {
		old.expiry.Stop()
		old.end()
	}
}

var errNoSession = errors.New("the broker has restarted, or has given up waiting for the controller")

// takeStep serves the controller's requests.
func (p *participant) takeStep(ctx context.Context, q stepRequest) (stepResult, error) {
	if p.beforeStep != nil {
		p.beforeStep(q.Step)
	}
	if q.Step == stepRepair {
		return stepResult{}, p.env.node.Tiers.RepairTiered(ctx, q.Lost)
	}
	if q.Step == stepHold {
		// A broker that has just started may not know the feature levels yet.
		if err := p.env.node.Metadata.AwaitVersion(ctx, q.Version); err != nil {
			return stepResult{}, err
		}
		if err := p.env.unavailable(); err != nil {
			return stepResult{}, err
		}
		x := &session{env: p.env, participant: p, id: q.Session, tasks: table{}}
		x.ctx, x.cancel = context.WithCancel(p.env.ctx)
		x.expiry = time.AfterFunc(p.env.timeout(sessionTimeout), x.end)
		p.replace(x)
	}
	x := p.current.Load()
	if x == nil || x.id != q.Session {
		return stepResult{}, errNoSession
	}
	if q.Step == stepEnd {
		x.end()
		return stepResult{}, nil
	}
	x.expiry.Reset(p.env.timeout(sessionTimeout))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(x.ctx, cancel)()
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.ctx.Err() != nil {
		return stepResult{}, errNoSession
	}
	return x.take(ctx, q)
}

// end releases everything. It may be called more than once.
func (x *session) end() {
	x.cancel()
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.paused != nil {
		x.paused.Resume()
	}
	for _, l := range x.logs {
		l.release()
	}
	x.image, x.logs, x.paused, x.upload = nil, nil, nil, nil
	clear(x.tasks)
}

func (l *ledLog) release() {
	if l.hold != nil {
		l.hold.Release()
	}
}

// take takes one step. x.mu must be held.
func (x *session) take(ctx context.Context, q stepRequest) (result stepResult, err error) {
	switch q.Step {
	case stepHold:
		err = x.holdNew(ctx, q.Version)
	case stepPause:
		if coordinator := x.participant.transactions; coordinator != nil && x.paused == nil {
			x.paused = coordinator.Pause(ctx, x.env.timeout(maxPause))
		}
	case stepMark, stepMarkInternal:
		x.noteMarks(q.Step == stepMarkInternal)
	case stepLast:
		if err = x.holdNew(ctx, q.Version); err == nil {
			x.noteLasts()
		}
	case stepLastSchemas:
		x.noteLastAgain(q.Topic)
	case stepResume:
		if x.paused != nil {
			x.paused.Resume()
		}
	case stepConfirm:
		result = x.confirm(ctx)
	case stepUpload:
		err = x.startUpload(q)
	case stepPoll:
		if x.upload == nil {
			return result, errNoSession
		}
		result = x.upload.poll(ctx, q.Received)
	default:
		err = fmt.Errorf("unknown step %.100q", q.Step)
	}
	return result, err
}

// holdNew adds the partitions that this broker leads, and that were created after x.image.
func (x *session) holdNew(ctx context.Context, version uint64) error {
	node := x.env.node
	if err := node.Metadata.AwaitVersion(ctx, version); err != nil {
		return err
	}
	img := node.Image()
	for _, change := range img.TopicChanges(x.image) {
		t := change.New
		if t == nil || !included(t) {
			continue
		}
		known := 0
		if change.Old != nil {
			known = len(change.Old.Partitions)
		}
		for i := known; i < len(t.Partitions); i++ {
			p := &t.Partitions[i]
			if leader, ok := node.Leader(t.ID, p.ID); !ok || leader.Node != node.Self() {
				continue
			}
			l := &ledLog{
				key: meta.PartitionKey{Topic: t.ID, Partition: p.ID}, internal: t.Internal, queue: t.HasLedger(),
				losses: p.Losses,
			}
			if x.holdIfWritten(l) {
				x.logs = append(x.logs, l)
			}
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	x.image = img
	return nil
}

// holdIfWritten sets l.hold, unless the partition has never been written. It returns false if this broker does not
// lead the partition.
func (x *session) holdIfWritten(l *ledLog) bool {
	node := x.env.node
	if l.hold != nil || node.Unwritten(l.key.Topic, l.key.Partition) {
		return true
	}
	if p, ok := node.Partition(l.key.Topic, l.key.Partition); ok {
		l.hold = p.Hold()
	}
	return l.hold != nil
}

// noteMarks notes the marks of either the internal or the other topics. A partition that has no mark counts as not
// consumed at all.
func (x *session) noteMarks(internal bool) {
	for _, l := range x.logs {
		if l.hold != nil && l.internal == internal {
			l.mark, l.marked = l.hold.Mark(), true
		}
	}
}

// noteLasts notes where the logs end. That is after all marks, on all brokers (safety rule T8).
func (x *session) noteLasts() {
	led := x.logs[:0]
	for _, l := range x.logs {
		if !x.holdIfWritten(l) {
			continue
		}
		// An internal log ends at its mark, so one that was created or first written since stepHold would count as
		// empty. Without it, the controller takes the marks again (safety rule T8).
		if l.internal && l.hold != nil && !l.marked {
			l.release()
			continue
		}
		l.last = l.mark.Index
		if l.hold != nil && !l.internal { // rule T8
			l.last = l.hold.Partition().Applied()
		}
		led = append(led, l)
	}
	x.logs = led
}

// noteLastAgain moves the end of an ordinary topic past the ends that all brokers have noted for the other logs.
func (x *session) noteLastAgain(topic string) {
	topics := registries(x.env.node.Image(), topic)
	x.logs = slices.DeleteFunc(x.logs, func(l *ledLog) bool {
		return topics[l.key.Topic] != nil && !x.holdIfWritten(l)
	})
	for _, l := range x.logs {
		if topics[l.key.Topic] != nil && l.hold != nil {
			l.last = l.hold.Partition().Applied()
		}
	}
}

// confirm returns the partitions that this broker has led without interruption. Their marks are therefore valid.
func (x *session) confirm(ctx context.Context) (result stepResult) {
	ctx, cancel := context.WithTimeout(ctx, x.env.timeout(confirmTimeout))
	defer cancel()
	var held []*ledLog
	var replicas []*partition.Partition
	var unwritten []meta.PartitionKey
	for _, l := range x.logs {
		if l.hold == nil {
			unwritten = append(unwritten, l.key)
		} else {
			held, replicas = append(held, l), append(replicas, l.hold.Partition())
		}
	}
	var heldErrs, unwrittenErrs []error
	var checks sync.WaitGroup
	checks.Go(func() { heldErrs = partition.VerifyLeaders(ctx, replicas) })
	checks.Go(func() { unwrittenErrs = x.env.node.ConfirmUnwritten(ctx, unwritten) })
	if x.paused != nil {
		result.Unchanged, result.Committing = x.paused.Unchanged(ctx), x.paused.Committing
	}
	checks.Wait()

	confirmed := make(table, len(x.logs))
	for i, key := range unwritten {
		if unwrittenErrs[i] == nil {
			confirmed[key] = &entry{}
		}
	}
	for i, l := range held {
		if heldErrs[i] != nil || !l.hold.Leads() {
			continue
		}
		if e, ok := l.describe(); ok {
			confirmed[l.key] = e
		}
	}
	result.Table, result.TakesPages = confirmed.encode(), true
	result.Fingerprints = x.participant.fingerprints.retain(confirmed)
	for _, d := range x.env.node.Tiers.Tiering().Damaged {
		result.Unreadable = append(result.Unreadable, d.Key)
	}
	return result
}

// describe returns the partition's entry without its extents. ok is false if the log no longer has the noted entries.
func (l *ledLog) describe() (e *entry, ok bool) {
	if l.last == 0 {
		return &entry{}, true
	}
	e = &entry{Mark: l.mark.Index, Last: l.last, Base: l.hold.Base(l.mark), Losses: l.losses}
	e.Term, ok = l.hold.Term(l.last)
	return e, ok && e.Base <= e.Mark
}
