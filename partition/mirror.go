package partition

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol/record"
)

// A mirrored partition receives its batches from another cluster instead of from clients (docs/design/mirror.md). This
// file decides who may write. mirror_copy.go appends the source's batches, and mirror_state.go has the replicated
// state.

// Mirror is the part of a replica that lets a mirror write instead of the clients.
type Mirror struct {
	*env
	replica interface {
		replicaView
		LeadsSince(epoch int32) bool
		submit(o *proposal, timeout time.Duration, stop <-chan struct{}) *Pending
		writesPending() bool
	}

	// mu is Partition.mu, because the writer must be checked in the same step in which a proposal gets its place in
	// the log (rule M2). It guards the fields below.
	mu           *sync.Mutex
	applied      *appliedState // only read here
	producers    *producerTable
	state        mirrorState
	writerChange *proposal // the in-flight command that closes or opens the partition for clients, or nil
}

var (
	// ErrMirrored rejects a client's write to a partition that a mirror writes.
	ErrMirrored = errors.New("partition: the topic is read-only")
	// ErrPromoting rejects a client's write to a mirrored partition that is about to accept it. The client should
	// retry.
	ErrPromoting = errors.New("partition: the mirrored topic is being promoted, and will accept writes soon")
	// ErrNotMirrored rejects a mirror's write to a partition that this mirror may not write, or may no longer write.
	ErrNotMirrored = errors.New("partition: not open for this mirror")
	// ErrHasRecords means that a partition cannot become a new mirror, because it has records already (rule M13).
	ErrHasRecords = errors.New("partition: has records that were not copied by this mirror")
	// ErrWritesPending means that the writer of a partition cannot change yet, because a transaction is open or a batch
	// is in flight.
	ErrWritesPending = errors.New("partition: a transaction is open or a batch is in flight")
)

// mirrorTimeout limits the wait for one of a mirror's proposals.
const mirrorTimeout = 30 * time.Second

// mirrorRole says what a mirror's proposal does, and therefore in which state of the partition it is valid.
type mirrorRole uint8

const (
	roleCopy    mirrorRole = iota // continues the copy
	roleBegin                     // closes an empty partition for clients
	roleAdopt                     // closes a partition for clients, and keeps its records
	roleEnd                       // ends the copy, so that open transactions can be aborted
	roleAbort                     // aborts a transaction after the end of the copy
	rolePromote                   // opens the partition for clients
)

// changesWriter reports whether the proposal changes who may write.
func (r mirrorRole) changesWriter() bool { return r != roleCopy && r != roleAbort }

// mirrorWriter submits a sequence of proposals for a mirror. No proposal is stored unless all earlier ones are. It is
// not safe for concurrent use.
type mirrorWriter struct {
	m          *Mirror
	epoch      int32 // the proposals are valid while LeadsSince(epoch) holds
	generation uint64
	role       mirrorRole
	last       *Pending // the latest proposal, or nil
}

func (m *Mirror) newWriter(generation uint64, role mirrorRole) (*mirrorWriter, error) {
	if (m.o.Machine != nil && m.follower() == nil) || generation == 0 {
		return nil, fmt.Errorf("%w: only the partitions of topics and queues can be mirrored", ErrNotMirrored)
	}
	epoch, err := m.replica.serving()
	return &mirrorWriter{m: m, epoch: epoch, generation: generation, role: role}, err
}

// submit blocks for back-pressure. Errors are reported by wait.
func (w *mirrorWriter) submit(ctx context.Context, k kind, data []byte) {
	o := &proposal{data: data, acks: 1, inEpoch: w.epoch, producerID: -1, mirror: w}
	o.ticket.kind = k
	w.last = w.m.replica.submit(o, mirrorTimeout, ctx.Done())
}

// wait returns nil when all submitted proposals are applied.
func (w *mirrorWriter) wait(ctx context.Context) error {
	if w.last == nil {
		return nil
	}
	select {
	case <-w.last.Done():
		return w.last.Result().Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// failure returns the error of the latest proposal if that has failed. If it has not, a proposal that is submitted
// under the same hold of Partition.mu gets a later ticket of the same ticket epoch, or follows an applied proposal.
func (w *mirrorWriter) failure() error {
	if w.last == nil || !w.last.state.Load() {
		return nil
	}
	return w.last.Result().Err
}

// checkWriter decides whether the proposal's author may write now (rule M2). It runs under the lock that issues
// tickets, so the answer holds at the proposal's place in the log. mu must be held.
func (m *Mirror) checkWriter(o *proposal) checkResult {
	switch {
	case o.mirror == nil && o.ticket.kind == kindCommand:
		return checkResult{}
	case m.writerChange != nil:
		return checkResult{err: ErrLeaderNotReady}
	case o.mirror != nil:
		return checkResult{err: m.checkMirrorWriter(o.mirror)}
	}
	link := m.o.Config().Mirror
	if !m.mirroredLocked(link) {
		return checkResult{}
	}
	switch {
	case o.marker != nil && link.Phase == config.MirrorClosed && m.state.phase == mirrorOpen:
		return checkResult{} // the transaction must end before the partition can be closed
	case o.marker != nil && !o.marker.Client:
		// A producer has added the partition to its transaction, but cannot have written to it.
		return checkResult{done: true}
	}
	return checkResult{err: m.readOnlyError(link)}
}

// mirroredLocked reports whether clients may not write. The log decides, unless the metadata has a newer link than the
// log. mu must be held.
func (m *Mirror) mirroredLocked(link config.MirrorLink) bool {
	s := &m.state
	return s.phase != mirrorOpen || (link.ReadOnly() && link.Generation > s.generation)
}

// readOnlyError returns the error for a client's write to a mirrored partition. mu must be held.
func (m *Mirror) readOnlyError(link config.MirrorLink) error {
	s := &m.state
	switch {
	case link.Generation < s.generation:
		return fmt.Errorf("%w, because it is mirrored from another cluster", ErrMirrored)
	case link.Phase == config.MirrorPromoting || link.Phase == config.MirrorPromoted,
		s.phase == mirrorEnded && link.Generation == s.generation:
		return ErrPromoting
	}
	return fmt.Errorf("%w, %s", ErrMirrored, MirrorAdvice(link.Name))
}

// MirrorAdvice ends the sentence that says that a topic of the named mirror is read-only.
func MirrorAdvice(mirror string) string {
	return fmt.Sprintf("because mirror %s copies it from another cluster; `balsa mirror promote %s` makes it writable",
		mirror, mirror)
}

// checkMirrorWriter is checkWriter for a proposal of a mirror. mu must be held.
func (m *Mirror) checkMirrorWriter(w *mirrorWriter) error {
	if err := w.failure(); err != nil {
		return err
	}
	s := &m.state
	var valid bool
	switch w.role {
	case roleCopy:
		valid = s.phase == mirrorCopying && s.generation == w.generation && s.stopped == ""
	case roleBegin, roleAdopt:
		// The promotion of a partition that has never been closed is not logged, so the metadata must be checked too.
		link := m.o.Config().Mirror
		promoted := link.Generation == w.generation && link.Phase == config.MirrorPromoted
		valid = s.phase == mirrorOpen && s.generation < w.generation && !promoted
	case roleAbort:
		valid = s.phase == mirrorEnded && s.generation <= w.generation
	case roleEnd, rolePromote:
		valid = s.phase != mirrorOpen && s.generation <= w.generation
	}
	switch {
	case !valid:
		return ErrNotMirrored
	case w.role == roleBegin && m.applied.next > 0:
		return ErrHasRecords
	case w.role.changesWriter() && w.role != roleEnd && m.replica.writesPending():
		return ErrWritesPending
	}
	return nil
}

// ReadOnly returns nil if clients may write to the partition. Otherwise it returns the error that an append would get,
// which wraps ErrMirrored or ErrPromoting.
func (m *Mirror) ReadOnly() error {
	link := m.o.Config().Mirror
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.mirroredLocked(link) {
		return nil
	}
	return m.readOnlyError(link)
}

// Mirrored reports whether the partition is closed for clients' writes, because its records come from another cluster.
// Unlike ReadOnly, it formats no error, because fetches call it.
func (m *Mirror) Mirrored() bool {
	link := m.o.Config().Mirror
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mirroredLocked(link)
}

// emptiedBySource reports whether a mirror has moved the log start past all records. A copy has no retention that would
// close its active segment, so the deleted records would otherwise stay on the disk.
func (m *Mirror) emptiedBySource(c *config.Topic) bool {
	if !c.Mirror.ReadOnly() {
		return false
	}
	start := m.replica.LogStart()
	return start > 0 && start >= m.replica.HighWatermark()
}

// Adopt closes the partition for clients and keeps its records, so that a mirror can continue at its end. It fails with
// ErrWritesPending until all transactions have ended. It does nothing if the log has that generation or a later one.
// The log is known to have had all records of its source at the time complete (rule M6).
func (m *Mirror) Adopt(ctx context.Context, generation uint64, complete time.Time) error {
	if m.current().generation >= generation {
		return nil
	}
	if err := m.Promote(ctx, generation-1); err != nil { // an earlier promotion may be unfinished
		return err
	}
	return m.changeWriter(ctx, generation, roleAdopt, encodeMirrored(generation, complete))
}

// Promote ends the copy of a mirror with at most the given generation, and opens the partition for clients. It aborts
// the open transactions first, and then forgets all producers (rule M11). After an error or a change of leader, another
// call continues the promotion. It does nothing if the log is not closed by such a mirror.
//
// A ledger is treated as after a failover (rule M25).
func (m *Mirror) Promote(ctx context.Context, generation uint64) error {
	if m.ledger == nil {
		return m.PromoteComplete(ctx, generation)
	}
	return m.promote(ctx, generation, []byte{cmdPromoted, promotedByFailover})
}

// PromoteComplete is Promote for a copy that has the final state of its source.
func (m *Mirror) PromoteComplete(ctx context.Context, generation uint64) error {
	return m.promote(ctx, generation, []byte{cmdPromoted})
}

func (m *Mirror) promote(ctx context.Context, generation uint64, promoted []byte) error {
	if s := m.current(); s.phase == mirrorOpen || s.generation > generation {
		return nil
	}
	err := m.changeWriter(ctx, generation, rolePromote, promoted)
	if !errors.Is(err, ErrWritesPending) {
		return err
	}
	// The markers take offsets that the source uses for other records. So the log must first say that the copy has
	// ended.
	if err := m.changeWriter(ctx, generation, roleEnd, []byte{cmdCopyEnded}); err != nil {
		return err
	}
	if err := m.abortOpen(ctx, generation); err != nil {
		return err
	}
	return m.changeWriter(ctx, generation, rolePromote, promoted)
}

// changeWriter logs a command that changes who may write, and waits until it is applied.
func (m *Mirror) changeWriter(ctx context.Context, generation uint64, role mirrorRole, command []byte) error {
	w, err := m.newWriter(generation, role)
	if err != nil {
		return err
	}
	w.submit(ctx, kindCommand, command)
	return w.wait(ctx)
}

// abortOpen appends an abort marker for each open transaction.
func (m *Mirror) abortOpen(ctx context.Context, generation uint64) error {
	w, err := m.newWriter(generation, roleAbort)
	if err != nil {
		return err
	}
	now := m.o.Now().UnixMilli()
	var markers []record.Batch
	m.mu.Lock()
	for _, t := range m.producers.openTxns() {
		st := m.producers.get(t.producerID)
		markers = append(markers, record.BuildControl(t.producerID, st.epoch, now, false, max(st.coordinator, 0)))
	}
	m.mu.Unlock()
	for _, b := range markers {
		w.submit(ctx, kindBatch, b)
	}
	return w.wait(ctx)
}
