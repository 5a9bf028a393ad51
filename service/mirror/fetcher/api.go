// Package fetcher copies the records of mirrored partitions from their source cluster. Each broker has one Fetcher,
// which works on the partitions that the broker leads (docs/design/mirror.md).
package fetcher

import (
	"log/slog"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/partition"
)

// Node is the broker on which a Fetcher runs. *cluster.Node implements it.
type Node interface {
	Self() int32
	Leader(t meta.TopicID, p int32) (locate.Leader, bool)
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
	Topics  []*meta.Topic
	// SourceName returns the name that a topic has in the source. If it is nil, that is the topic's own name.
	SourceName func(topic string) string
}

func (m *Mirror) sourceName(t *meta.Topic) string {
	if m.SourceName == nil {
		return t.Name
	}
	return m.SourceName(t.Name)
}

// Status describes a partition that this broker leads. Brokers of different versions exchange it as JSON.
type Status struct {
	Topic       []byte `json:"t"` // the ID
	Partition   int32  `json:"p"`
	LeaderEpoch int32  `json:"e"` // of this broker's leadership; the highest wins if two brokers report a partition
	Generation  uint64 `json:"g"` // of the link by which the state was judged

	// Stopped says why the copy cannot continue without a change at the source or a decision of the operator.
	Stopped string `json:"stopped,omitempty"`
	Error   string `json:"error,omitempty"` // the last error, while it is being retried
	// Current means that the source's present leader continues this log (rule M4), and has answered the last fetch.
	Current  bool `json:"current,omitempty"`
	Closed   bool `json:"closed,omitempty"`   // a reversal has closed the log for clients, so its end is final
	Promoted bool `json:"promoted,omitempty"` // the partition accepts clients' writes

	Start      int64 `json:"start,omitempty"`
	End        int64 `json:"end,omitempty"`         // of the committed records
	SourceEnd  int64 `json:"source_end,omitempty"`  // the source's last high watermark, or -1 before the first response
	PromotedAt int64 `json:"promoted_at,omitempty"` // the first offset that was not copied

	Open    []partition.MirrorTxn `json:"open,omitempty"`    // the oldest open transactions
	Aborted []partition.MirrorTxn `json:"aborted,omitempty"` // the oldest that the promotion has aborted

	Lost             *api.OffsetRange `json:"lost,omitempty"`              // rule M5
	MissedTombstones bool             `json:"missed_tombstones,omitempty"` // rule M6

	// For a queue: the offsets that were not copied, or a superset. The source had settled them.
	Gaps []api.OffsetRange `json:"gaps,omitempty"`
	// The mirror's service adds these.
	Ledger   uint64 `json:"ledger,omitempty"`   // the digest of the image that the ledger has
	Stranded int64  `json:"stranded,omitempty"` // the unsettled messages that only a former primary has
}

// IsStopped reports whether the copy is known to have stopped. The status may be nil.
func (s *Status) IsStopped() bool { return s != nil && s.Stopped != "" }
