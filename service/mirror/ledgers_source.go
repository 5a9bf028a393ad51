package mirror

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/queue/leader"
	"github.com/balsa-broker/balsa/service/queue/ledger"
)

// This file is the source's part in the copy of ledgers (docs/design/mirror-queues.md).

const (
	// imageBytes is the size from which a call carries no further images.
	imageBytes = 8 << 20
	// ledgerTimeout bounds a call that reads or changes ledgers. It is below sourceTimeout.
	ledgerTimeout = 10 * time.Second
	// confirmTimeout bounds the wait for majorities, so that one lost partition does not delay the others for long.
	confirmTimeout = 2 * time.Second
)

// methodLedgers returns the ledgers that the receiver leads.
var methodLedgers = method[api.MirrorLedgerRequest, []ledgerOf]("ledgers")

// ledgerOf is a ledger with the partition to which it belongs.
type ledgerOf struct {
	Topic     []byte           `json:"t"`
	Partition int32            `json:"p"`
	Ledger    api.MirrorLedger `json:"l"`
}

func (l *ledgerOf) key() meta.PartitionKey {
	return meta.PartitionKey{Topic: meta.TopicIDOf(l.Topic), Partition: l.Partition}
}

// requestedQueues returns the lasting queues that a request selects.
func requestedQueues(img *meta.Image, req api.MirrorLedgerRequest) (queues []*meta.Topic) {
	patterns := config.ResolveMirror(req.Settings)
	also, except, only := setOf(req.Also), setOf(req.Except), setOf(req.Only)
	for t := range img.Queues() {
		lasting := t.HasLedger() && !t.Internal && !isTemporary(t.Queue)
		selected := (also[t.Name] || patterns.CopiesTopic(t.Name)) && !except[t.Name]
		if lasting && selected && (len(only) == 0 || only[t.Name]) {
			queues = append(queues, t)
		}
	}
	return queues
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}

// Ledgers returns the state of this cluster's queues for a mirror in another cluster. Each ledger has all
// acknowledgements that were committed before the call. No queue is woken.
func (s *Service) Ledgers(ctx context.Context, req api.MirrorLedgerRequest) (*api.MirrorLedgers, error) {
	// The standby deletes the queues that are not listed, so the list must be current.
	leased, img := s.node.Lease.Leased(), s.node.Image()
	if !img.MirrorsQueues() {
		return nil, &meta.Error{
			Code:    kerr.ResourceNotFound.Code,
			Message: "the ledgers of queues can be read only after the cluster's upgrade",
		}
	}
	if !leased {
		return nil, errors.New("the broker may have outdated metadata")
	}
	if err := config.ValidateMirror(req.Settings); err != nil {
		return nil, err
	}
	out := &api.MirrorLedgers{Queues: []api.MirrorQueue{}}
	queues := requestedQueues(img, req)
	if len(queues) == 0 {
		return out, nil
	}

	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	found := map[meta.PartitionKey]*api.MirrorLedger{}
	for _, o := range methodLedgers.CallAll(ctx, s.node, s.node.LiveBrokers(), req) {
		for i := range o.Result {
			found[o.Result[i].key()] = &o.Result[i].Ledger
		}
	}

	size := 0
	for _, t := range queues {
		q := api.MirrorQueue{Topic: t.Name, ID: t.ID[:], Ledgers: make([]*api.MirrorLedger, len(t.Partitions))}
		for p := range q.Ledgers {
			l := found[meta.PartitionKey{Topic: t.ID, Partition: int32(p)}]
			if l != nil && size >= imageBytes {
				l.Image = nil
			} else if l != nil {
				size += len(l.Image)
			}
			q.Ledgers[p] = l
		}
		out.Queues = append(out.Queues, q)
	}
	return out, nil
}

func (s *Service) localLedgers(ctx context.Context, req api.MirrorLedgerRequest) ([]ledgerOf, error) {
	var written, unwritten []ledgerOf
	var leaderships []*leader.Leadership
	size := 0
	for _, t := range requestedQueues(s.node.Image(), req) {
		for p := range int32(len(t.Partitions)) {
			out := ledgerOf{Topic: t.ID[:], Partition: p}
			if at, ok := s.node.Leader(t.ID, p); !ok || at.Node != s.node.Self() {
				continue
			}
			if s.node.Unwritten(t.ID, p) {
				unwritten = append(unwritten, out)
				continue
			}
			l := s.o.Queues.LeadershipOf(out.key())
			if l == nil {
				continue
			}

			known := digestAt(req.Known[t.Name], p)
			image := l.Image(func(d ledger.Digest) bool { return uint64(d) != known && size < imageBytes })
			size += len(image.Bytes)
			out.Ledger = api.MirrorLedger{
				Digest: uint64(image.Digest), Image: image.Bytes, Start: image.Start, Closed: image.Standby,
				Consumers: image.Consumers,
			}
			written, leaderships = append(written, out), append(leaderships, l)
		}
	}
	return s.confirmed(ctx, written, leaderships, unwritten), nil
}

// confirmed returns the ledgers for which a majority confirms that this broker has been the leader since it read them.
// A deposed leader would bring back acknowledged messages (rule M24).
func (s *Service) confirmed(
	ctx context.Context, written []ledgerOf, leaderships []*leader.Leadership, unwritten []ledgerOf,
) (list []ledgerOf) {
	var logs []*partition.Partition
	for _, l := range leaderships {
		logs = append(logs, l.Log())
	}
	var keys []meta.PartitionKey
	for i := range unwritten {
		keys = append(keys, unwritten[i].key())
	}

	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	var writtenErrs, unwrittenErrs []error
	var checks sync.WaitGroup
	checks.Go(func() { writtenErrs = partition.VerifyLeaders(ctx, logs) })
	checks.Go(func() { unwrittenErrs = s.node.ConfirmUnwritten(ctx, keys) })
	checks.Wait()

	list = slices.Grow(list, len(written)+len(unwritten))
	for i, err := range writtenErrs {
		if err == nil && leaderships[i].Active() {
			list = append(list, written[i])
		}
	}
	for i, err := range unwrittenErrs {
		if err == nil {
			list = append(list, unwritten[i])
		}
	}
	return list
}

// digestAt returns the digest of a partition. A missing one is that of a ledger without records.
func digestAt(digests []uint64, partition int32) uint64 {
	if int(partition) < len(digests) {
		return digests[partition]
	}
	return uint64(ledger.EmptyDigest)
}
