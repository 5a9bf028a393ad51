package txn

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// Node is what the coordinator needs of the cluster. cluster.NodeWithAdmin implements it.
type Node interface {
	Self() int32
	Image() *meta.Image
	Leader(t meta.TopicID, p int32) (locate.Leader, bool)
	Forward(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error)
	ProducerIDs(ctx context.Context) (first int64, count int, err error)
	// Clock returns the offset of the cluster's median clock from this broker's clock. An error means that nothing may
	// expire now (safety rule 19).
	Clock() (offset time.Duration, err error)
}

var _ Node = cluster.NodeWithAdmin{}

// Log is a partition of __transaction_state and its applied state, for one leader epoch. It abstracts coordinator.Lead.
type Log interface {
	Epoch() int32
	View(f func(*State))
	// Decide runs f with the lock of key held, on a state that includes all earlier decisions. If ctx ends first, it
	// returns while f runs to completion.
	Decide(ctx context.Context, key string, f func() error) error
	// Append logs records and waits until they are applied. After an error, either nothing was logged or this broker is
	// no longer the leader.
	Append(records ...coordinator.Record) error
	// Verify asks a majority to confirm that this broker is still the leader.
	Verify(ctx context.Context) error
	// CheckRoom returns an error if the memory of a broker with a replica has reached a pressure.
	CheckRoom(from memory.Pressure) error
	// Context returns a context that ends when this broker stops leading the partition.
	Context() context.Context
}

// Logs finds the coordinator of a transactional id, and the partitions that this broker leads. It abstracts
// coordinator.Runtime.
type Logs interface {
	Find(ctx context.Context, id string) (node int32, err error)
	Lead(id string) (*Lead, error)
	Leads() (leads []*Lead, complete bool)
}

// Options of a Coordinator; zero values work.
type Options struct {
	// Config returns the broker's current configuration. If it is nil, the defaults apply.
	Config func() *config.Broker
	Now    func() time.Time
	Logger *slog.Logger
	// Registerer receives the metrics. It may be nil.
	Registerer prometheus.Registerer
}

// Coordinator serves the transactional ids whose partition of __transaction_state this broker leads, and forwards
// requests for other ids. It must be created before the cluster node, because the node's replicas hold its state. It
// serves requests after Start. It is safe for concurrent use. Its methods return Kafka error codes.
type Coordinator struct {
	config func() *config.Broker
	now    func() time.Time
	log    *slog.Logger

	logs     Logs
	runtime  *coordinator.Runtime[*State] // nil in tests
	node     Node
	attached chan struct{}
	ids      *IDs
	sender   *markerSender
	gate     gate
	adds     addBatcher

	commits, aborts, timeouts, expired atomic.Int64 // see collector

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New returns a coordinator. Pass its Tenant to coordinator.Machines.
func New(o Options) *Coordinator {
	c := newCoordinator(o)
	c.runtime = coordinator.New(coordinator.Options[*State]{
		Topic: Topic, Spec: c.spec, NewState: NewState, Now: c.now, Logger: c.log,
		Begin: func(l *coordinator.Lead[*State]) {
			led := c.newLead(leadLog{l, &c.gate})
			l.Local = led
			led.resume()
		},
	})
	c.logs = runtimeLogs{c.runtime}
	if o.Registerer != nil {
		o.Registerer.MustRegister(collector{c})
	}
	return c
}

func newCoordinator(o Options) *Coordinator {
	if o.Config == nil {
		d := config.Default()
		o.Config = func() *config.Broker { return d }
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	c := &Coordinator{config: o.Config, now: o.Now, log: loglevel.For(o.Logger, loglevel.Txn), attached: make(chan struct{})}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.ids = NewIDs(func(ctx context.Context) (int64, int, error) { return c.node.ProducerIDs(ctx) })
	return c
}

// spec returns the settings with which the topic is created, as in Kafka.
func (c *Coordinator) spec() admin.TopicSpec {
	b := c.config()
	return admin.TopicSpec{
		Partitions: b.TransactionTopicPartitions(), ReplicationFactor: b.TransactionTopicReplicationFactor(),
		Configs: map[string]string{
			"cleanup.policy": "compact", "compression.type": "uncompressed",
			"segment.bytes":       strconv.FormatInt(b.TransactionTopicSegmentBytes(), 10),
			"min.insync.replicas": strconv.Itoa(b.TransactionTopicMinInsync()),
			"flush.policy":        "fsync", // so that the state is as durable as the records of any topic
		},
	}
}

// Tenant returns the coordinator's state machine. Register and attach it before calling Start.
func (c *Coordinator) Tenant() coordinator.Tenant { return c.runtime }

// Start gives the coordinator its node and starts the timeout checks. Call it once.
func (c *Coordinator) Start(n Node) {
	c.node = n
	c.sender = newSender(c)
	close(c.attached)
	c.wg.Go(func() { c.every(c.abortInterval, c.abortOverdue) })
	c.wg.Go(func() { c.every(c.expireInterval, c.expireIDs) })
}

// Close stops the background work. Decisions in progress continue until the node is closed.
func (c *Coordinator) Close() {
	c.cancel()
	if c.started() {
		c.sender.stop()
	}
	c.wg.Wait()
}

// Find returns the broker that coordinates a transactional id. The first call creates the topic.
func (c *Coordinator) Find(ctx context.Context, id string) (node int32, err error) {
	return c.logs.Find(ctx, id)
}

func (c *Coordinator) started() bool {
	select {
	case <-c.attached:
		return true
	default:
		return false
	}
}

type leadLog struct {
	*coordinator.Lead[*State]
	gate *gate
}

func (l leadLog) Append(records ...coordinator.Record) error {
	if !l.gate.enter(l.Context()) {
		return coordinator.ErrNotCoordinator
	}
	defer l.gate.leave()
	return l.Lead.Append(records...)
}

func (l leadLog) Epoch() int32 { return l.Lead.Epoch }

func (l leadLog) Decide(ctx context.Context, key string, f func() error) error {
	_, err := coordinator.Decide(ctx, l.Lead, key, func() (struct{}, error) { return struct{}{}, f() })
	return err
}

type runtimeLogs struct {
	*coordinator.Runtime[*State]
}

func (r runtimeLogs) Lead(id string) (*Lead, error) {
	l, err := r.Runtime.Lead(id)
	if err != nil {
		return nil, err
	}
	return l.Local.(*Lead), nil
}

func (r runtimeLogs) Leads() (leads []*Lead, complete bool) {
	ls, complete := r.Runtime.Leads()
	for _, l := range ls {
		leads = append(leads, l.Local.(*Lead))
	}
	return leads, complete
}

// Lead is a Log with the leader's in-memory state: the transactions that are being completed, and the deadlines of the
// ongoing transactions. mu guards both maps.
type Lead struct {
	Log
	c *Coordinator

	mu        sync.Mutex
	endings   map[string]*ending
	deadlines map[string]time.Time // monotonic, so a jump of the wall clock has no effect
}

func (c *Coordinator) newLead(l Log) *Lead {
	return &Lead{Log: l, c: c, endings: map[string]*ending{}, deadlines: map[string]time.Time{}}
}

// resume completes the transactions that the previous leader had prepared, and restores the deadlines of the ongoing
// ones.
func (l *Lead) resume() {
	select {
	case <-l.c.attached:
	case <-l.Context().Done():
		return
	}
	now := l.c.median()
	for _, t := range l.open() {
		if t.preparing() {
			l.end(t)
			continue
		}
		age := max(now-t.Started, 0) // Started may come from a clock that was ahead
		l.setDeadline(t, time.Duration(age)*time.Millisecond)
	}
}

// setDeadline sets the deadline of a transaction. The argument age is how long the transaction has already been open.
func (l *Lead) setDeadline(t *Txn, age time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deadlines[t.ID] = time.Now().Add(time.Duration(t.TimeoutMillis)*time.Millisecond - age)
}

// overdue reports whether the id's transaction has exceeded its timeout.
func (l *Lead) overdue(id string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	deadline, ongoing := l.deadlines[id]
	return ongoing && time.Now().After(deadline)
}

func (l *Lead) get(id string) (t *Txn) {
	l.View(func(s *State) { t = s.Get(id) })
	return t
}

func (l *Lead) open() (open []*Txn) {
	l.View(func(s *State) { open = slices.Collect(maps.Values(s.open)) })
	return open
}

const (
	// endWait is how long a request waits for the previous transaction to complete before it gets
	// CONCURRENT_TRANSACTIONS.
	endWait = 500 * time.Millisecond
	// maxTxnBytes limits the record size of an ongoing transaction, and thereby its number of partitions.
	maxTxnBytes = 900 << 10
	// maxIDs limits the transactional ids in one partition of __transaction_state.
	maxIDs = 200_000
	// maxTeamIDs limits those of them that belong to one team.
	maxTeamIDs = 20_000
)

// decide makes a decision about a transactional id and returns once the decision is applied. It calls f with the id's
// state and the current time. If f sets needID, f is called again with an unused producer id in the argument fresh.
func (c *Coordinator) decide(ctx context.Context, id string, f func(t *Txn, fresh, now int64) decision) decision {
	if !c.started() {
		return refuse(protocol.CoordinatorNotAvailable)
	}
	wait, cancel := context.WithTimeout(ctx, endWait)
	defer cancel()
	for fresh := int64(-1); ; {
		l, err := c.logs.Lead(id)
		if err != nil {
			return refuse(coordinator.Code(err))
		}
		d, err := l.decide(ctx, id, fresh, f)
		switch {
		case err != nil:
			return refuse(coordinator.Code(err))
		case d.needID:
			if fresh, err = c.ids.Take(ctx); err != nil {
				c.log.Warn("No producer ids from the controller", "err", err)
				return refuse(protocol.CoordinatorNotAvailable)
			}
		case d.wait && wait.Err() == nil:
			l.awaitMarkers(wait, id)
			if wait.Err() != nil {
				return d
			}
		default:
			return d
		}
	}
}

func (l *Lead) decide(ctx context.Context, id string, fresh int64, f func(t *Txn, fresh, now int64) decision) (decision, error) {
	// d must not be read after an error, because the decision may still be running.
	d := new(decision)
	err := l.Decide(ctx, id, func() error {
		t := l.get(id)
		completed := l.completion(t)
		*d = f(cmp.Or(completed, t), fresh, l.c.median())
		if d.next == nil {
			return l.log(completed)
		}
		return l.append(t, completed, d)
	})
	if err != nil && ctx.Err() != nil {
		err = coordinator.ErrNotAvailable // clients of all versions retry this code
	}
	if err != nil {
		return decision{}, err
	}
	if d.next == nil && !d.needID {
		// The decision was not appended, so check that no other broker has become the coordinator.
		if err := l.Verify(ctx); err != nil {
			return decision{}, err
		}
	}
	return *d, nil
}

// median returns the median of the live brokers' clocks in Unix ms. Transaction start times use it, so that the next
// coordinator can compute their age.
func (c *Coordinator) median() int64 {
	offset, _ := c.node.Clock()
	return c.now().Add(offset).UnixMilli()
}

var errTooLarge = errors.New("txn: the record is too large")

// append logs a decision about an id whose previous state was t. The completion of t precedes it, unless that is nil.
// If the decision prepares a commit or abort, append also starts writing the markers.
func (l *Lead) append(t, completed *Txn, d *decision) error {
	d.next.Updated = max(d.next.Updated, coordinator.Stamp(l.c.now(), l.c.node.Clock).UnixMilli())
	// Records that prepare a commit or abort are exempt, because an open transaction must be able to end.
	if d.next.Status == Ongoing && len(d.next.encode()) > maxTxnBytes {
		l.c.log.Warn("A transaction has too many partitions", "transactional_id", d.next.ID, "partitions", len(d.next.Partitions))
		return errTooLarge
	}
	if t == nil {
		full := false
		l.View(func(s *State) { full = s.isFull(d.next.ID) })
		if full {
			*d = refuse(protocol.PolicyViolation)
			l.c.log.Warn("Too many transactional ids", "transactional_id", d.next.ID, "limit", maxIDs,
				"limit_per_vhost", maxTeamIDs)
			return nil
		}
		if l.CheckRoom(memory.Short) != nil {
			*d = refuse(protocol.PolicyViolation)
			return nil //nolint:nilerr // the decision carries the refusal
		}
	}
	if err := l.log(completed, d.next); err != nil {
		return err
	}
	switch {
	case d.next.Status != Ongoing:
		l.mu.Lock()
		delete(l.deadlines, d.next.ID)
		l.mu.Unlock()
	case t.Status != Ongoing:
		l.setDeadline(d.next, 0)
	}
	if d.next.preparing() {
		l.end(l.get(d.next.ID))
	}
	return nil
}

// InitProducerID makes the caller the only producer of a transactional id. It fences earlier producers and aborts their
// open transaction. The argument known is the identity that the producer sent, or None.
func (c *Coordinator) InitProducerID(ctx context.Context, id string, timeoutMillis int32, known Identity) (Identity, int16) {
	switch {
	case id == "", (known.ID < 0) != (known.Epoch < 0):
		return None, protocol.InvalidRequest
	case timeoutMillis <= 0, time.Duration(timeoutMillis)*time.Millisecond > c.config().TransactionMaxTimeout():
		return None, protocol.InvalidTransactionTimeout
	}
	if known.ID < 0 {
		known = None
	}
	d := c.decide(ctx, id, func(t *Txn, fresh, now int64) decision {
		return decideInit(t, id, timeoutMillis, known, fresh, now)
	})
	if d.code != 0 {
		return None, d.code
	}
	return d.answer, 0
}

// Add adds partitions to the producer's transaction, starting a transaction if needed. The argument version is the
// client's transaction version (2 for KIP-890). The partitions must exist in the metadata.
func (c *Coordinator) Add(ctx context.Context, id string, who Identity, parts []TopicPartition, version int16) int16 {
	if id == "" {
		return protocol.InvalidRequest
	}
	if !c.started() {
		return protocol.CoordinatorNotAvailable
	}
	img := c.node.Image()
	if slices.ContainsFunc(parts, func(p TopicPartition) bool { return !partitionExists(img, p) }) {
		return protocol.UnknownTopicOrPartition
	}
	return c.decide(ctx, id, func(t *Txn, _, now int64) decision {
		return decideAdd(t, who, parts, img.Version, version, now)
	}).code
}

func partitionExists(img *meta.Image, p TopicPartition) bool {
	t := img.Topic(p.Topic)
	return t != nil && p.Partition >= 0 && int(p.Partition) < len(t.Partitions)
}

// Verify checks that each partition exists and belongs to the producer's ongoing transaction.
func (c *Coordinator) Verify(ctx context.Context, id string, who Identity, parts []TopicPartition) map[TopicPartition]int16 {
	codes := make(map[TopicPartition]int16, len(parts))
	set := func(f func(TopicPartition) int16) map[TopicPartition]int16 {
		for _, p := range parts {
			codes[p] = f(p)
		}
		return codes
	}
	fail := func(code int16) map[TopicPartition]int16 { return set(func(TopicPartition) int16 { return code }) }
	if id == "" {
		return fail(protocol.InvalidRequest)
	}
	l, err := c.logs.Lead(id)
	if err == nil {
		err = l.Verify(ctx)
	}
	if err != nil {
		return fail(coordinator.Code(err))
	}
	t, img := l.get(id), c.node.Image()
	var in []TopicPartition
	set(func(p TopicPartition) int16 {
		if !partitionExists(img, p) {
			return protocol.UnknownTopicOrPartition
		}
		code := decideVerify(t, who, p)
		if code == 0 {
			in = append(in, p)
		}
		return code
	})
	if len(in) == 0 || img.Version <= t.Seen {
		return codes
	}
	// A topic may have been recreated since its partition was added. Log the newer metadata version, so that the
	// transaction covers the current topic.
	d := c.decide(ctx, id, func(t *Txn, _, now int64) decision {
		for _, p := range in {
			if code := decideVerify(t, who, p); code != 0 {
				return refuse(code)
			}
		}
		return decideAdd(t, who, in, img.Version, t.Version, now)
	})
	for _, p := range in {
		codes[p] = d.code
	}
	return codes
}

// End commits or aborts a transaction. It returns once the decision is durable; the markers are written afterwards. If
// bump is set (EndTxn version 5, KIP-890), the producer gets a new epoch and continues with the returned identity.
func (c *Coordinator) End(ctx context.Context, id string, who Identity, commit, bump bool) (Identity, int16) {
	if id == "" {
		return None, protocol.InvalidRequest
	}
	d := c.decide(ctx, id, func(t *Txn, fresh, now int64) decision {
		return decideEnd(t, who, commit, bump, fresh, now)
	})
	if d.code != 0 {
		return None, d.code
	}
	return d.answer, 0
}

// Describe returns the state of a transactional id.
func (c *Coordinator) Describe(ctx context.Context, id string) (*Txn, int16) {
	if id == "" {
		return nil, protocol.InvalidRequest
	}
	l, err := c.logs.Lead(id)
	if err == nil {
		err = l.Verify(ctx)
	}
	if err != nil {
		return nil, coordinator.Code(err)
	}
	t := l.get(id)
	if t == nil {
		return nil, protocol.TransactionalIDNotFound
	}
	return t, 0
}

// List returns this broker's transactions for which keep returns true, sorted by id. For each partition, a majority
// first confirms that this broker is still the leader (safety rule 16).
func (c *Coordinator) List(ctx context.Context, keep func(*Txn) bool) ([]*Txn, int16) {
	leads, complete := c.logs.Leads()
	if !complete {
		return nil, protocol.CoordinatorLoadInProgress
	}
	var out []*Txn
	for _, l := range leads {
		if err := l.Verify(ctx); err != nil {
			return nil, coordinator.ListCode(err)
		}
		l.View(func(s *State) {
			for _, t := range s.txns {
				if keep(t) {
					out = append(out, t)
				}
			}
		})
	}
	slices.SortFunc(out, func(a, b *Txn) int { return cmp.Compare(a.ID, b.ID) })
	return out, 0
}
