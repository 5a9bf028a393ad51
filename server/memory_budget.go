package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
)

// resizeBudget fits the memory budget to the limit of the process, to the number of replicas and connections, and to
// the measured memory, until the broker stops.
func (s *Server) resizeBudget(node *cluster.Node) {
	b := s.memory
	for wasClosed, wasFull := false, false; retry.Sleep(s.ctx, memoryStep) == nil; {
		measured := s.o.Memory.measure()
		b.Observe(measured)
		b.Resize(s.o.Memory.brokerHeap(), memory.State{
			AwakeReplicas: node.Awake(), SleepingReplicas: node.Sleeping(), Connections: s.listener.Connections(),
			WaitingCalls: s.listener.WaitingCalls(),
		})
		if b.Strained() {
			s.o.Memory.strained.Store(true)
		}

		if closed := b.Closed(); closed != wasClosed {
			s.logAdmission(closed, measured)
			wasClosed = closed
		}

		// The stored state hovers around its limit, so the warning is repeated only after a real fall.
		if b.StoredLevel() > memory.StoredFits && !wasFull {
			s.o.Logger.Warn("The ledgers have filled their memory: delayed and prioritized messages are refused",
				"limit", humanize.Bytes(b.StoredLimit()))
			wasFull = true
		}
		wasFull = wasFull && b.Stored() > b.StoredLimit()/4*3
	}
}

func (s *Server) logAdmission(closed bool, m memory.Measurement) {
	if !closed {
		s.o.Logger.Info("The broker has enough memory again")
		return
	}
	s.o.Logger.Error("The broker is nearly out of memory: writes are slowed, and new clients are refused",
		"heap", humanize.Bytes(s.memory.Heap()), "live", humanize.Bytes(m.Live),
		"taken_by_others", humanize.Bytes(m.Outside), "ledgers", humanize.Bytes(s.memory.Stored()))
}

// memoryStatus describes the memory budget for the console.
func (s *Server) memoryStatus() *api.Memory {
	b, brokers := s.memory, int64(1)
	if s.o.Memory != nil {
		brokers = s.o.Memory.brokers
	}

	// Without a limit, the budget divides a nominal size, whose parts mean nothing.
	limit := func(bytes int64) int64 {
		if b.Heap() >= memory.Unlimited {
			return 0
		}
		return bytes
	}
	m := &api.Memory{
		Brokers: int(brokers), UsedBytes: readMemoryUse().mapped / brokers, LimitBytes: limit(b.Heap()),
		LedgerBytes: b.Stored(), LedgerLimitBytes: limit(b.StoredLimit()),
		StateBytes: b.StateBytes(), StateLimitBytes: limit(b.StateLimit()), StateFull: b.Pressure() > memory.Ample,
		AdmissionClosed: b.Closed(), Refusals: b.Refusals(),
	}
	if uses := s.memoryUses.Load(); uses != nil {
		m.Uses = *uses
	}
	for name, pool := range b.Pools() {
		m.Pools = append(m.Pools, api.MemoryPool{
			Name: name, UsedBytes: pool.Used(), LimitBytes: limit(pool.Limit()), Waits: pool.Waits(),
		})
	}
	return m
}

// memoryMetrics returns the metrics of the memory budget.
func memoryMetrics(b *memory.Budget) []prometheus.Collector {
	gauge := func(name, help string, value func() int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "balsa_memory_" + name, Help: help},
			func() float64 { return float64(value()) })
	}
	closed := func() int64 {
		if b.Closed() {
			return 1
		}
		return 0
	}
	list := []prometheus.Collector{
		gauge("admission_closed",
			"1 while the broker is nearly out of memory, slows all writes and refuses new clients.", closed),
		gauge("state_bytes", "Measured memory without buffers, connections, awake replicas and ledgers.", b.StateBytes),
		gauge("state_limit_bytes", "The value of balsa_memory_state_bytes above which new stored state is refused.",
			b.StateLimit),
		gauge("unexplained_bytes", "Measured memory that the budget does not explain. The pools shrink by this amount.",
			b.Unexplained),
		gauge("stored_bytes",
			"Approximate memory of the large queue ledgers on this broker, including those of followers.", b.Stored),
		gauge("stored_limit_bytes", "The size of the ledgers at which delayed and prioritized messages are refused.",
			b.StoredLimit),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "balsa_memory_refusals_total",
			Help: "Connections, channels, consumers and temporary queues that were refused for lack of memory.",
		}, func() float64 { return float64(b.Refusals()) }),
	}

	for name, pool := range b.Pools() {
		labels := prometheus.Labels{"pool": name}
		list = append(list,
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{
				Name: "balsa_memory_used_bytes", ConstLabels: labels,
				Help: "Bytes in each pool of the memory budget.",
			}, func() float64 { return float64(pool.Used()) }),
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{
				Name: "balsa_memory_limit_bytes", ConstLabels: labels,
				Help: "The size of each pool of the memory budget. A full pool slows clients down.",
			}, func() float64 { return float64(pool.Limit()) }),
			prometheus.NewCounterFunc(prometheus.CounterOpts{
				Name: "balsa_memory_waits_total", ConstLabels: labels,
				Help: "Requests that have waited in line for a pool of the memory budget.",
			}, func() float64 { return float64(pool.Waits()) }),
		)
	}
	return list
}
