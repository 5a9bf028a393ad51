package api

import (
	"context"
	"net/http"
	"time"
)

// Pulse returns the load of the broker. The query selects the optional parts of the result.
func (c Client) Pulse(ctx context.Context, query string) (*Pulse, error) {
	return fetch[Pulse](ctx, c, http.MethodGet, "/v1/pulse?"+query, "")
}

// Pulse describes the load of one broker and its stuck consumers. It is the response of /v1/pulse.
type Pulse struct {
	Broker int32 `json:"broker"`
	// Rates are averages over the last 10 to 20 seconds.
	Rates
	Connections int      `json:"connections"`      // client connections of all protocols
	Backlog     *Backlog `json:"queues,omitempty"` // nil if the broker leads no queue
	// Temporary counts the messages that a stop of the broker would delete, in queues that are not durable.
	Temporary int64 `json:"temporary_messages,omitempty"`
	// Sleeping is the number of sleeping replicas on the broker. It is nil for an older broker.
	Sleeping *int `json:"sleeping_replicas,omitempty"`
	// Stuck lists the stuck groups that this broker coordinates. A long list is cut to the groups with the most lag.
	Stuck       []StuckGroup `json:"stuck_groups,omitempty"`
	StuckQueues []StuckQueue `json:"stuck_queues,omitempty"`
	// Endpoints lists the ZeroMQ endpoints that are down or have had recent incidents.
	Endpoints []Endpoint `json:"zeromq_problems,omitempty"`

	// The remaining fields are set only on request.
	Curves *RateHistory     `json:"curves,omitempty"`
	Topics map[string]Rates `json:"topics,omitempty"` // the topics with traffic
	Groups map[string]int64 `json:"groups,omitempty"` // the lag of each group that was behind at the last sample
	Queue  *QueueHistory    `json:"queue,omitempty"`  // nil if the broker leads no partition of the queue
	Memory *Memory          `json:"memory,omitempty"` // nil for an older broker
}

// Memory describes the memory budget of a broker. A limit of 0 means that there is none.
type Memory struct {
	// Brokers is the number of brokers in the process. UsedBytes and LimitBytes are equal shares of the process.
	Brokers int `json:"brokers"`
	// UsedBytes is what the Go runtime has not returned to the system. LimitBytes is the most that it may use.
	UsedBytes  int64 `json:"used_bytes"`
	LimitBytes int64 `json:"limit_bytes"`
	// LedgerBytes is the approximate size of the large queue ledgers.
	LedgerBytes      int64 `json:"ledger_bytes"`
	LedgerLimitBytes int64 `json:"ledger_limit_bytes"`
	// StateBytes is the measured memory without buffers, connections, awake replicas and ledgers. Above
	// StateLimitBytes, or if all of these together take too much, StateFull is true and new stored state is refused.
	StateBytes      int64 `json:"state_bytes"`
	StateLimitBytes int64 `json:"state_limit_bytes"`
	StateFull       bool  `json:"state_full"`
	// Uses estimates what takes the memory while StateFull is true, the largest first.
	Uses []MemoryUse `json:"uses,omitempty"`
	// AdmissionClosed is true while the broker slows all writes and refuses new clients.
	AdmissionClosed bool         `json:"admission_closed"`
	Refusals        int64        `json:"refusals"` // since the broker started
	Pools           []MemoryPool `json:"pools"`
}

// MemoryUse is the approximate memory of one kind of state.
type MemoryUse struct {
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"`
}

// MemoryPool is one kind of a broker's buffers.
type MemoryPool struct {
	Name       string `json:"name"`
	UsedBytes  int64  `json:"used_bytes"`
	LimitBytes int64  `json:"limit_bytes"`
	Waits      int64  `json:"waits"` // requests that have waited for room since the broker started
}

// Backlog counts the messages in queues.
type Backlog struct {
	Ready int64 `json:"ready"`
	Held  int64 `json:"held"` // delivered but unacknowledged
}

// Plus returns the sum of two backlogs. b may be nil.
func (b *Backlog) Plus(o Backlog) *Backlog {
	if b != nil {
		o.Ready, o.Held = o.Ready+b.Ready, o.Held+b.Held
	}
	return &o
}

// Rates holds traffic rates, all per second.
type Rates struct {
	RecordsIn float64 `json:"records_in"` // over all protocols
	BytesIn   float64 `json:"bytes_in"`
	BytesOut  float64 `json:"bytes_out"`
	Published float64 `json:"published,omitempty"` // messages published to queues
	Delivered float64 `json:"delivered,omitempty"`
	Cores     float64 `json:"cores,omitempty"` // CPU seconds that the process uses per second
}

func (r *Rates) Add(o Rates) {
	r.RecordsIn += o.RecordsIn
	r.BytesIn += o.BytesIn
	r.BytesOut += o.BytesOut
	r.Published += o.Published
	r.Delivered += o.Delivered
	r.Cores += o.Cores
}

// HistoryStep is the interval between two samples of a Series.
const HistoryStep = 10 * time.Second

// Series is a time series with one sample per HistoryStep, the oldest first. The last sample is at most one step old.
// An unknown value is -1.
type Series []float64

// RateHistory holds the rates of a broker in the last hour.
type RateHistory struct {
	RecordsIn Series `json:"records_in"`
	BytesIn   Series `json:"bytes_in"`
	BytesOut  Series `json:"bytes_out"`
	Delivered Series `json:"delivered"`
}

// QueueHistory holds the length and rates of one queue in the last hour, summed over the partitions that a broker
// leads.
type QueueHistory struct {
	Ready          Series `json:"ready"`
	Unacknowledged Series `json:"unacknowledged"`
	Published      Series `json:"published"` // per second
	Delivered      Series `json:"delivered"` // per second

	// These rates are nil for an older broker.
	Acknowledged Series `json:"acknowledged,omitempty"`
	Redelivered  Series `json:"redelivered,omitempty"` // included in Delivered
}

// LagHistory holds the lag of one group in the last hour, as sampled by its coordinator. It is the response of
// /v1/pulse/lag.
type LagHistory struct {
	Total      Series            `json:"total"`
	Counted    int               `json:"counted"`    // the number of partitions that Total covers
	Partitions map[string]Series `json:"partitions"` // the requested partitions, by TOPIC:PARTITION
}

// StuckGroup is a consumer group that makes no progress: some partitions have lag, and the member that they are
// assigned to has not advanced any of its offsets.
type StuckGroup struct {
	Group string `json:"group"`
	// Members is 0 if all members have left and the lag has grown since.
	Members    int              `json:"members"`
	Partitions []StuckPartition `json:"partitions"` // the partitions with the most lag, in descending order
}

// StuckPartition is a partition of a StuckGroup.
type StuckPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Committed int64  `json:"committed"`
	Lag       int64  `json:"lag"`
	Seconds   int64  `json:"seconds"` // how long records have been waiting at this offset
}

// StuckQueue is a queue whose consumers have unacknowledged messages and acknowledge none.
type StuckQueue struct {
	VHost   string `json:"vhost"`
	Queue   string `json:"queue"`
	Held    int64  `json:"held"`
	Ready   int64  `json:"ready"`
	Seconds int64  `json:"seconds"`
}
