package admin

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
)

// Pulse is how busy one broker is, and which of its consumers make no progress. It answers /v1/pulse.
type Pulse struct {
	Broker int32 `json:"broker"`
	// Rates are those of the last 10 to 20 seconds.
	Rates
	Connections int      `json:"connections"`      // of the clients of all protocols
	Backlog     *Backlog `json:"queues,omitempty"` // nil: this broker leads no queue
	// Stuck are the groups that this broker coordinates and that do not advance: those with the most lag, maxStuck at most.
	Stuck       []StuckGroup `json:"stuck_groups,omitempty"`
	StuckQueues []StuckQueue `json:"stuck_queues,omitempty"`
	// Curves, Topics, Groups and Queue are there if the request asks for them.
	Curves *Curves          `json:"curves,omitempty"`
	Topics map[string]Rates `json:"topics,omitempty"` // those with traffic
	Groups map[string]int64 `json:"groups,omitempty"` // the lag of those that had one at the last step
	Queue  *QueueCurves     `json:"queue,omitempty"`  // nil if this broker leads no partition of the queue
}

// Backlog counts the messages in queues.
type Backlog struct {
	Ready int64 `json:"ready"`
	Held  int64 `json:"held"`
}

// Plus returns the sum of two backlogs. b may be nil.
func (b *Backlog) Plus(o Backlog) *Backlog {
	if b != nil {
		o.Ready, o.Held = o.Ready+b.Ready, o.Held+b.Held
	}
	return &o
}

// Rates are counted per second.
type Rates struct {
	RecordsIn float64 `json:"records_in"` // of all protocols
	BytesIn   float64 `json:"bytes_in"`
	BytesOut  float64 `json:"bytes_out"`
	Published float64 `json:"published,omitempty"` // to queues
	Delivered float64 `json:"delivered,omitempty"`
	Cores     float64 `json:"cores,omitempty"` // processor time of the process
}

// Add adds other rates.
func (r *Rates) Add(o Rates) {
	r.RecordsIn += o.RecordsIn
	r.BytesIn += o.BytesIn
	r.BytesOut += o.BytesOut
	r.Published += o.Published
	r.Delivered += o.Delivered
	r.Cores += o.Cores
}

// Curve has a value for each HistoryStep, the oldest first. The last one is at most a step old. -1 means that the value is not known.
type Curve []float64

// Curves are the rates of the last hour.
type Curves struct {
	RecordsIn Curve `json:"records_in"`
	BytesIn   Curve `json:"bytes_in"`
	BytesOut  Curve `json:"bytes_out"`
	Delivered Curve `json:"delivered"`
}

// StuckGroup is a group with partitions in which records wait, and whose member has not advanced its offset in any of its partitions.
type StuckGroup struct {
	Group      string           `json:"group"`
	Members    int              `json:"members"`    // 0: they have gone, and the lag has grown since
	Partitions []StuckPartition `json:"partitions"` // the most lag first, maxStuck at most
}

// StuckPartition is a partition of a StuckGroup.
type StuckPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Committed int64  `json:"committed"`
	Lag       int64  `json:"lag"`
	Seconds   int64  `json:"seconds"` // for which records have waited at this offset
}

// StuckQueue is a queue whose consumers hold messages and acknowledge none.
type StuckQueue struct {
	VHost   string `json:"vhost"`
	Queue   string `json:"queue"`
	Held    int64  `json:"held"`
	Ready   int64  `json:"ready"`
	Seconds int64  `json:"seconds"`
}

// LagCurves is the lag of one group in the last hour, as its coordinator has seen it. It answers /v1/pulse/lag.
type LagCurves struct {
	Total Curve `json:"total"`
	// Counted says how many partitions Total is the sum of.
	Counted    int              `json:"counted"`
	Partitions map[string]Curve `json:"partitions"` // those that were asked for, by TOPIC:PARTITION
}

// maxCurves bounds the partitions of one request for lag.
const maxCurves = 100

func (s *Server) pulse(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	p := s.o.History.Pulse(s.o.Counters(), query.Get("curves") == "true", query.Get("topics") == "true")
	if query.Get("groups") == "true" {
		p.Groups = s.o.History.Lags()
	}
	p.Queue = s.o.History.Queue(query.Get("queue"))
	writeCompact(w, p)
}

func (s *Server) lagCurves(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	var parts []GroupPartition
	for _, name := range query["partition"] {
		topic, number, _ := strings.Cut(name, ":")
		id, err := strconv.ParseInt(number, 10, 32)
		if err != nil || len(parts) == maxCurves {
			text(w, http.StatusBadRequest, "partition is TOPIC:PARTITION, at most "+strconv.Itoa(maxCurves)+" times\n")
			return
		}
		parts = append(parts, GroupPartition{topic, int32(id)})
	}
	writeCompact(w, s.o.History.Lag(query.Get("group"), parts))
}

// writeCompact answers with JSON in one line: a curve would have a line for each value.
func writeCompact(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // the client is gone: nobody to tell
}
