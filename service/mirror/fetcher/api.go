// Package fetcher copies the records of mirrored partitions from their source cluster. Each broker has one Fetcher,
// which works on the partitions that the broker leads (docs/design/mirror.md).
package fetcher

import (
	"log/slog"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/partition"
)

// Node is the broker on which a Fetcher runs. *cluster.Node implements it.
type Node interface {
	Self() int32
	Leader(t meta.TopicID, p int32) (cluster.Leader, bool)
	Partition(t meta.TopicID, p int32) (*partition.Partition, bool)
}

// Options configure a Fetcher.
type Options struct {
	Node   Node
	Memory *memory.Pool // counts the responses that are not stored yet; nil: unlimited
	Logger *slog.Logger // nil: slog.Default
}

// Mirror describes a source cluster, and the topics that are or were copied from it.
type Mirror struct {
	Name      string
	ClusterID string // the source's; nothing is accepted from a broker of another cluster (rule M3)
	Paused    bool   // nothing is fetched, but partitions are still closed and promoted
	RateBytes int64  // limits the bytes a second that this broker fetches; 0 or less: no limit
	// OwnRetention means that the copies keep the records that the source deletes.
	OwnRetention bool
	// Connect returns the options of a client of the source: seed brokers, dialer, TLS and SASL. It may read files. It
	// is called again after a failure, and when Version changes. If it is nil, nothing is fetched.
	Connect func() ([]kgo.Opt, error)
	Version uint64
	Topics  []Topic
}

// Topic is a local topic with a link to a mirror.
type Topic struct {
	ID         meta.TopicID
	Name       string   // the same in both clusters
	SourceID   [16]byte // zero if the source has no topic IDs
	Partitions int32
	Synced     int32 // see meta.TopicMirror.Synced
	Link       config.MirrorLink
	Stopped    string // if it is not empty, nothing is fetched, and it is reported as the reason
	// Floors has an offset for some partitions. The log start follows the source's only beyond it (rule M17).
	Floors []int64
}

// State is the state of a partition's copy.
type State uint8

const (
	// Copying means that the leader follows the source, or tries to, or has not finished closing or promoting the
	// partition.
	Copying State = iota
	// Stopped means that the copy cannot continue without a change at the source or a decision of the operator.
	Stopped
	// Closed means that the link is in config.MirrorClosing and the log is closed for clients, so its end is final.
	Closed
	// Promoted means that the partition accepts clients' writes.
	Promoted
)

// Status describes a partition that this broker leads.
type Status struct {
	Topic       meta.TopicID
	Partition   int32
	LeaderEpoch int32  // of this broker's leadership; the highest wins if two brokers report a partition
	Generation  uint64 // of the link by which the state was judged
	State       State
	Reason      string // why the copy has stopped, or the last error while it is being retried
	// Current means that the source's present leader continues this log (rule M4), and has answered the last fetch.
	Current bool

	Start, End int64 // the log start, and the end of the committed records
	SourceEnd  int64 // the source's high watermark in the last response, or -1 before the first

	Open       []partition.MirrorTxn // the oldest open transactions
	Lost       partition.LostOffsets // rule M5
	Incomplete bool                  // tombstones may have been missed (rule M6)

	PromotedAt int64                 // the first offset that was not copied
	Aborted    []partition.MirrorTxn // the oldest transactions that the promotion has aborted
}
