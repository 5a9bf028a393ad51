package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
)

// resizeBudget fits the memory budget to the limit of the process, and to the number of replicas and connections, until
// the broker stops.
func (s *Server) resizeBudget(node *cluster.Node) {
	for retry.Sleep(s.ctx, gcStep/4) == nil {
		s.memory.Resize(s.o.Memory.brokerHeap(), memory.State{
			AwakeReplicas: node.Awake(), SleepingReplicas: node.Sleeping(), Connections: s.listener.Connections(),
		})
	}
}

// memoryMetrics returns the metrics of the memory budget.
func memoryMetrics(b *memory.Budget) (list []prometheus.Collector) {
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
