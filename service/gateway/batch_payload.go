package gateway

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/producer"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rules"
)

// amqpHeader is the first header of a record that stores an AMQP message, with its routing key and properties.
const amqpHeader = "amqp"

// minInspectBytes is the decompressed record size that can always be inspected, even if max.message.bytes is lower.
const minInspectBytes = 17 << 20

// errNotLedHere makes the client look for the leader, and try again.
var errNotLedHere = refusal.Wrap(refusal.Unavailable, partition.ErrNotLeader)

// wholeBatch is the payload for a batch that the client has encoded. Its records are scanned once, unless a rule needs
// them as messages. The methods are in the order of their calls.
type wholeBatch struct {
	w           *Writer
	request     *BatchRequest
	to          BatchTarget
	data        []byte
	interrupted <-chan struct{}

	target   [1]router.Target
	replica  *partition.Partition // set only after the permission and the topic's policy have been checked
	settings *config.Topic
	batch    record.Batch
	info     record.Info
	delays   producer.DelayCheck
	result   BatchResult
}

func (p *wholeBatch) topic() *meta.Topic { return p.to.grant.topic }

func (p *wholeBatch) size() int { return len(p.data) }

func (p *wholeBatch) authorize() error {
	if p.to.grant.s != p.w.s {
		panic("gateway: the topic was not opened by this session")
	}
	return p.to.grant.check()
}

func (p *wholeBatch) targets() ([]router.Target, error) {
	if !p.to.grant.hasPartition(p.to.partition) {
		return nil, errNoSuchPartition
	}
	p.target[0].Topic = p.topic()
	return p.target[:], nil
}

// refusedBy leaves a mirror to findLeader, because a partition knows better than the metadata whether it is promoted.
func (p *wholeBatch) refusedBy(_ *router.Target, err error) error {
	if refusal.KindOf(err) == refusal.ReadOnly && !p.topic().HasLedger() {
		return nil
	}
	return err
}

func (p *wholeBatch) showRecords(_ *router.Target, records *rules.Records) error {
	// Only the leader spends time on the records.
	if err := p.findLeader(); err != nil {
		return err
	}

	// The connection's later batches wait while this one waits for the schema registry.
	records.SetDeadline(p.request.Deadline)
	if p.request.registryDown {
		records.SetDeadline(time.Now())
	}
	return refuseBatch(p.scan(records))
}

// findLeader sets p.replica, and returns an error unless that replica now accepts the batches of clients.
func (p *wholeBatch) findLeader() error {
	if p.to.prepared != nil && !p.awaitPrepared() {
		return errNotLedHere
	}
	replica, ok := p.w.s.g.o.Batches.Replica(p.topic().ID, p.to.partition)
	if !ok {
		return errNotLedHere
	}
	p.replica = replica
	if _, leading := replica.Leading(); !leading {
		return errNotLedHere
	}

	// The append checks this too, but only after a transactional batch has added the partition to its transaction.
	if p.topic().Mirror != nil {
		return refuseBatch(replica.Mirror().ReadOnly())
	}
	return nil
}

// awaitPrepared reports whether a queue becomes ready for the append before the deadline.
func (p *wholeBatch) awaitPrepared() bool {
	select {
	case ready := <-p.to.prepared:
		return ready
	default:
	}

	select {
	case ready := <-p.to.prepared:
		return ready
	case <-time.After(time.Until(p.request.Deadline)):
	case <-p.interrupted:
	}
	return false
}

// scan validates the batch, and shows its records to the topic's rules in the same pass.
func (p *wholeBatch) scan(records *rules.Records) (err error) {
	// The data must be exactly one batch, whose offsets the broker assigns.
	if p.batch, err = record.Check(p.data); err != nil {
		return err
	}
	if len(p.batch) != len(p.data) {
		return fmt.Errorf("%w: more than one batch", record.ErrInvalid)
	}
	if at := p.batch.BaseOffset(); at != 0 {
		return fmt.Errorf("%w: the base offset of the record batch should be 0, but it is %d", record.ErrInvalid, at)
	}

	g := p.w.s.g
	p.settings = g.resolveTopic(p.topic())
	o := record.ValidateOptions{
		Now:            g.o.Batches.Now().UnixMilli(),
		LogAppendTime:  p.settings.LogAppendTime,
		BeforeMax:      p.settings.TimestampBeforeMax,
		AfterMax:       p.settings.TimestampAfterMax,
		MaxBytes:       p.settings.MaxMessageBytes,
		MaxRecordBytes: p.settings.MaxRecordBytes,
		NoZstd:         p.request.NoZstd,
		FirstHeader:    amqpHeader,
	}
	if p.topic().HasLedger() { // A queue decompresses a whole batch to deliver its messages.
		o.Limits.MaxDecompressedBytes = min(meta.MaxQueueBatch, g.o.Memory.LargestBatch())
	}

	p.delays.Join(p.topic(), &o)
	p.info, err = records.Scan(p.batch, o)
	return cmp.Or(err, p.delays.Err)
}

// showSender shows the records as AMQP consumers will see them.
func (p *wholeBatch) showSender() error {
	// Most batches need not be decoded.
	s, t := p.w.s, p.topic()
	namesUsers := p.info.HasFirstHeader && !s.g.o.Guard.MayCopy(s.client.Identity)
	through := p.w.routesOnward(t)
	if !namesUsers && through == nil {
		return nil
	}

	var parser message.Parser
	if t.Queue != nil {
		parser.Queue = t.Queue.Name
	}
	var refused error
	limits := record.Limits{MaxRecordBytes: max(p.settings.MaxMessageBytes, minInspectBytes)}
	err := record.ForEach(p.batch, limits, func(r *record.Record) bool {
		m := parser.Parse(r)
		refused = p.w.checkSender(&m, through)

		// The client has probably copied the record, and does not know that it has a user_id.
		if errors.Is(refused, errWrongUser) {
			refused = refuseBatch(fmt.Errorf(
				"%w: the header amqp sets user_id to %q, but the client is %s; remove the header, or use a super user",
				record.ErrInvalid, m.UserID(), s.client.Identity.Principal))
		}
		return refused == nil
	})
	return cmp.Or(refuseBatch(err), refused)
}

func (p *wholeBatch) store([]router.Target) error {
	// This broker is the leader, so it applies the rules for the final batch.
	if p.delays.Delayed && !p.w.s.g.o.Batches.ExpectAdmission(p.to.key()) {
		return errNotLedHere
	}
	if check := p.w.s.g.o.Batches.CheckRoom; check != nil && p.topic().HasLedger() {
		if err := check(p.to.key(), p.batch, p.delays.Delayed); err != nil {
			return err
		}
	}
	batch, err := rules.Compress(p.batch, p.settings)
	if err != nil {
		return refuseBatch(err)
	}
	if err := p.stamp(batch); err != nil {
		return err
	}

	admitted := AdmittedBatch{request: p.request, leader: p.replica, batch: batch}
	p.result = BatchResult{Leader: p.replica, Bytes: len(batch), Records: int(batch.Count())}
	if !batch.Transactional() {
		p.result.Pending = admitted.Append(partition.TxnGuard{})
		return nil
	}

	// The front end asks the transaction's coordinator first, once for all batches of the request.
	if p.topic().HasLedger() && !p.w.s.g.o.Batches.ExpectAdmission(p.to.key()) {
		return errNotLedHere
	}
	p.result.Admitted = admitted
	return nil
}

// stamp sets the timestamp in the header, on which indexes and retention rely.
func (p *wholeBatch) stamp(batch record.Batch) error {
	o := &p.w.s.g.o.Batches
	switch {
	case !p.settings.LogAppendTime:
		batch.SetMaxTimestamp(p.info.MaxTimestamp)
	case !p.topic().HasLedger():
		batch.SetLogAppendTime(o.Now().UnixMilli())
	default: // Messages expire by the cluster's time, because this broker's clock may be wrong.
		median := o.QueueTime()
		if !median.Known {
			return errNotLedHere
		}
		batch.SetLogAppendTime(median.Latest.UnixMilli())
	}
	return nil
}

// refuseBatch converts an error about a batch or its mirrored partition into a refusal. It returns nil for nil.
func refuseBatch(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, partition.ErrPromoting):
		return refusal.Wrap(refusal.Unavailable, err)
	case errors.Is(err, partition.ErrMirrored):
		return refusal.Wrap(refusal.ReadOnly, err)
	case errors.Is(err, record.ErrTooLarge):
		return refusal.Wrap(refusal.TooLarge, err)
	}
	return refusal.Wrap(refusal.Invalid, err)
}
