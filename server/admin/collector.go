package admin

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/boolean"
)

// collector computes metrics from the cluster's state on each scrape. It has no topic label, because clients could then
// grow the registry without limit by creating topics.
type collector struct {
	node   Node
	minISR func(*meta.Topic) int
}

// Collector returns the metrics of the cluster as n sees it. Brokers with the same view report the same values. A
// scrape takes a few hundred nanoseconds per partition of the cluster.
func Collector(n Node, minISR func(*meta.Topic) int) prometheus.Collector {
	return &collector{node: n, minISR: minISR}
}

// clusterDescs lists all descriptors of collector.
var clusterDescs []*prometheus.Desc

func desc(name, help string) *prometheus.Desc {
	d := prometheus.NewDesc("balsa_cluster_"+name, help, nil, nil)
	clusterDescs = append(clusterDescs, d)
	return d
}

var (
	descHasController   = desc("has_controller", "1 if this broker knows a controller.")
	descVersion         = desc("metadata_version", "Version of the metadata that this broker has.")
	descBrokers         = desc("brokers", "Brokers that are registered, alive or not.")
	descTopics          = desc("topics", "Topics.")
	descPartitions      = desc("partitions", "Partitions.")
	descUnderReplicated = desc("under_replicated_partitions", "Partitions with at least one replica that is out of sync or on a broker that is down.")
	descUnderMinISR     = desc("under_min_isr_partitions", "Partitions with fewer than min.insync.replicas in-sync replicas. Replicas on brokers that are down do not count.")
	descLeaderless      = desc("leaderless_partitions", "Partitions for which this broker knows no leader.")
	descOffline         = desc("offline_partitions", "Leaderless partitions that cannot elect a leader, because half of their replicas or more are on brokers that are down.")
	descReassigning     = desc("reassigning_partitions", "Partitions that are being moved to other brokers.")
)

func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range clusterDescs {
		ch <- d
	}
}

func (c *collector) Collect(ch chan<- prometheus.Metric) {
	img := c.node.Image()
	var partitions, underReplicated, underMinISR, leaderless, offline, reassigning int
	for t := range img.Topics() {
		partitions += len(t.Partitions)
		need := minISROf(c.minISR, t)
		for i := range t.Partitions {
			p := &t.Partitions[i]
			h := healthOf(c.node, t, p)
			underReplicated += boolean.Number[int](h.inSync < h.replicas)
			underMinISR += boolean.Number[int](h.inSync < min(need, p.ReplicationFactor()))
			leaderless += boolean.Number[int](h.leader < 0)
			offline += boolean.Number[int](h.offline())
			reassigning += boolean.Number[int](p.Reassign != nil)
		}
	}
	for _, g := range []struct {
		desc  *prometheus.Desc
		value int
	}{
		{descHasController, boolean.Number[int](c.node.Controller() >= 0)},
		{descBrokers, len(img.Brokers)},
		{descTopics, img.TopicCount()},
		{descPartitions, partitions},
		{descUnderReplicated, underReplicated},
		{descUnderMinISR, underMinISR},
		{descLeaderless, leaderless},
		{descOffline, offline},
		{descReassigning, reassigning},
	} {
		ch <- prometheus.MustNewConstMetric(g.desc, prometheus.GaugeValue, float64(g.value))
	}
	ch <- prometheus.MustNewConstMetric(descVersion, prometheus.GaugeValue, float64(img.Version))
}
