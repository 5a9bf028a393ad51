package cluster

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/repair"
)

// allDescs holds every descriptor that Collect uses.
var allDescs []*prometheus.Desc

func describe(name, help string, labels ...string) *prometheus.Desc {
	d := prometheus.NewDesc("balsa_"+name, help, labels, nil)
	allDescs = append(allDescs, d)
	return d
}

var (
	descAlive  = describe("cluster_brokers_alive", "Brokers that this broker considers alive, including itself.")
	descMarked = describe("cluster_brokers_marked", "Brokers that an operator has marked as drained or as leaving (being decommissioned).", "mark")
	descLosses = describe("cluster_data_losses_total", "Times that a partition was recovered from a single replica because a majority of its replicas had lost data.")

	descController     = describe("controller_active", "1 on the controller.")
	descControllerTerm = describe("controller_term", "Term of the controller's Raft group. It increases with each election.")
	descControllerLast = describe("controller_uncommitted_entries", "Entries of this broker's metadata log that are not known to be committed.")

	descReplicas   = describe("broker_replicas", "Partition replicas on this broker, by state.", "state")
	descLeading    = describe("broker_leaders", "Partitions that this broker leads.")
	descLeaderless = describe("broker_leaderless_replicas", "Replicas on this broker that have no leader.")
	descAwake      = describe("broker_awake_replicas", "Replicas on this broker that run Raft.")
	descSleeping   = describe("broker_sleeping_replicas", "Replicas on this broker that sleep because their partitions are idle.")
	descSleeps     = describe("broker_replica_sleeps_total", "Times that a replica on this broker fell asleep.")
	descWakes      = describe("broker_replica_wakes_total", "Times that a sleeping replica on this broker was woken.")
	descLogBytes   = describe("broker_log_bytes", "Bytes of all logs on this broker.")
	descDamaged    = describe("broker_replica_damages_total", "Replicas on this broker that were found damaged.")
	descRebuilt    = describe("broker_replica_rebuilds_total", "Damaged replicas on this broker that were rebuilt and are voters again.")
	descClock      = describe("broker_clock_offset_seconds", "Difference between the median clock of the live brokers and this broker's clock. It is positive if this broker is behind.")
	descSuspended  = describe("broker_retention_suspended", "1 while time-based retention is suspended because this broker's clock differs too much from the other brokers' clocks.")

	descWaitsToStop = describe("broker_waiting_to_stop",
		"1 while this broker has received a signal to stop, and waits because the cluster needs it.")

	descMovedAsleep = describe("broker_sleeping_moves_total",
		"Sleeping partitions whose replicas this broker has changed without waking them.")

	descElections   = describe("raft_elections_started_total", "Elections that this broker started for its replicas without waiting for Raft's timeout, for example after a leader failed.")
	descTerms       = describe("raft_term_changes_total", "Times that a replica on this broker entered a later term because of an election, including the one that wakes a sleeping partition.")
	descWon         = describe("raft_leaderships_won_total", "Times that a replica on this broker became its partition's leader.")
	descLost        = describe("raft_leaderships_lost_total", "Times that a replica on this broker stopped being its partition's leader.")
	descUncommitted = describe("raft_uncommitted_entries", "Uncommitted entries of all partitions that this broker leads.")
	descCommitLag   = describe("raft_max_uncommitted_entries", "The highest number of uncommitted entries in any partition that this broker leads.")

	descFull         = describe("disk_full", "1 while produce requests are rejected because the data disk is nearly full.")
	descFree         = describe("disk_free_bytes", "Free space on the data disk.")
	descSize         = describe("disk_size_bytes", "Size of the data disk.")
	descMark         = describe("disk_min_free_bytes", "Free space below which produce requests are rejected (balsa.disk.min.free.bytes). 0 means that the check is disabled.")
	descSyncRequests = describe("disk_sync_requests_total", "Appends that requested a sync of a log. Several appends can share one sync.")
	descSyncFailures = describe("disk_sync_failures_total", "Syncs of logs that failed.")
	descJournaled    = describe("journal_appends_total", "Small appends that the journal made durable.")
	descJournalSyncs = describe("journal_syncs_total", "Syncs of the journal. One sync can cover several appends.")
	descJournalBytes = describe("journal_bytes_total", "Bytes written to the journal.")

	descScrubbed  = describe("scrub_bytes_total", "Bytes that the scrubber has read.")
	descPasses    = describe("scrub_passes_total", "Passes over all replicas that the scrubber has completed.")
	descScrubDone = describe("scrub_replicas", "Replicas that the scrubber has checked in its current or most recent pass.")
	descScrubLast = describe("scrub_last_pass_timestamp_seconds", "When the scrubber's last pass ended, or 0 if no pass has ended since the broker started.")

	descCleaned    = describe("compaction_bytes_total", "Bytes that compaction has read and written.")
	descReclaimed  = describe("compaction_reclaimed_bytes_total", "Bytes by which compaction has made logs smaller.")
	descCleanRuns  = describe("compaction_runs_total", "Log compactions that finished.")
	descCleanFails = describe("compaction_failures_total", "Log compactions that failed.")
	descCleaning   = describe("compaction_running", "Logs that are being compacted.")
	descCleanDue   = describe("compaction_due", "Logs that are due for compaction, including those being compacted.")
	descDirtiest   = describe("compaction_max_dirty_ratio", "The highest dirty ratio of any compacted log on this broker.")

	descConnected    = describe("transport_connected_brokers", "Other brokers to which this one has live, direct connections.")
	descSent         = describe("transport_sent_bytes_total", "Bytes sent to other brokers, by class of connection: control, data, snapshot.", "class")
	descReceived     = describe("transport_received_bytes_total", "Bytes received from other brokers, by class of connection.", "class")
	descBroken       = describe("transport_connections_lost_total", "Connections to other brokers that broke.")
	descDialFailures = describe("transport_connect_failures_total", "Attempts to connect to another broker that failed.")
	descTimeouts     = describe("transport_timeouts_total", "Requests to other brokers that had no answer in time.")
	descOverloads    = describe("transport_overloads_total", "Requests from other brokers that were refused because a queue was full.")
	descWaiting      = describe("transport_waiting_bytes", "Bytes of received log entries that are waiting to be written.")
	descThrottled    = describe("transport_throttled_bytes_total", "Bytes of throttled replication, by side: sent by leaders on this broker, or sent to followers on this broker.", "side")
	descCalls        = describe("transport_calls", "Requests from other brokers that this broker is handling.")
)

// Describe implements prometheus.Collector.
func (n *Node) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range allDescs {
		ch <- d
	}
	n.store.SyncTimes().Describe(ch)
}

// Collect reports this broker's metrics (docs/metrics.md). The metrics named balsa_cluster_* describe the whole
// cluster as this broker sees it; all others must be summed over the brokers. No label contains a name chosen by
// clients. A scrape takes a few hundred nanoseconds per replica and never waits for a replica's goroutines.
func (n *Node) Collect(ch chan<- prometheus.Metric) {
	s := n.Status()
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	counter := func(d *prometheus.Desc, v uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...)
	}
	flag := func(b bool) float64 {
		if b {
			return 1
		}
		return 0
	}
	gauge(descAlive, float64(len(s.Alive)))
	gauge(descWaitsToStop, flag(n.stopGate.Waiting()))
	drained, leaving := 0, 0
	for _, b := range n.Image().Brokers {
		switch {
		case b.Leaving:
			leaving++
		case b.Drained:
			drained++
		}
	}
	gauge(descMarked, float64(drained), "drained")
	gauge(descMarked, float64(leaving), "leaving")
	if n.replicas.Current.Load() { // an image from before the start could make the counter go backwards
		counter(descLosses, repair.Losses(n.Image()))
	}

	ctl := n.ctl.Raft()
	gauge(descController, flag(n.ctl.IsLeader()))
	gauge(descControllerTerm, float64(ctl.Term))
	gauge(descControllerLast, float64(max(ctl.LastIndex, ctl.Commit)-ctl.Commit))

	gauge(descReplicas, float64(s.Replicas-s.Opening-len(s.Failed)), "open")
	gauge(descReplicas, float64(s.Opening), "opening")
	gauge(descReplicas, float64(len(s.Failed)-s.Damaged-s.NeedsRecovery), "failed")
	gauge(descReplicas, float64(s.NeedsRecovery), "needs-recovery")
	gauge(descReplicas, float64(s.Damaged), "damaged")
	gauge(descLeading, float64(s.Leading))
	gauge(descLeaderless, float64(s.Leaderless))
	gauge(descAwake, float64(s.Awake))
	gauge(descSleeping, float64(s.Sleeping))
	counter(descSleeps, s.Sleeps)
	counter(descWakes, s.Wakes)
	counter(descMovedAsleep, s.MovedAsleep)
	gauge(descLogBytes, float64(s.LogBytes))
	counter(descDamaged, s.FoundDamage)
	counter(descRebuilt, s.Rebuilt)
	gauge(descClock, s.ClockOffset.Seconds())
	gauge(descSuspended, flag(s.ClockErr != nil))

	counter(descElections, n.failover.Elections.Load())
	counter(descTerms, n.store.Votes().TermChanges())
	counter(descWon, n.sleep.Publisher().Won())
	counter(descLost, n.sleep.Publisher().Lost())
	gauge(descUncommitted, float64(s.Uncommitted))
	gauge(descCommitLag, float64(s.MaxUncommitted))

	disk := n.disk.LastChecked()
	gauge(descFull, flag(s.DiskFull))
	gauge(descFree, float64(disk.FreeBytes))
	gauge(descSize, float64(disk.SizeBytes))
	gauge(descMark, float64(disk.MarkBytes))
	syncs := n.store.Syncer().Stats()
	counter(descSyncRequests, syncs.Requests)
	counter(descSyncFailures, syncs.Failures)
	counter(descJournaled, syncs.Journaled)
	counter(descJournalSyncs, syncs.JournalSyncs)
	counter(descJournalBytes, syncs.JournalBytes)
	n.store.SyncTimes().Collect(ch)

	scrub := n.scrubber.Stats()
	counter(descScrubbed, scrub.Bytes)
	counter(descPasses, scrub.Passes)
	gauge(descScrubDone, float64(scrub.Checked))
	gauge(descScrubLast, float64(scrub.LastPassUnix))

	cleaning := n.cleaner.Stats()
	counter(descCleaned, cleaning.Bytes)
	counter(descReclaimed, cleaning.ReclaimedBytes)
	counter(descCleanRuns, cleaning.Runs)
	counter(descCleanFails, cleaning.Failures)
	gauge(descCleaning, float64(cleaning.Running))
	gauge(descCleanDue, float64(cleaning.Due))
	gauge(descDirtiest, cleaning.MaxDirtyRatio)

	t := n.mux.Stats()
	gauge(descConnected, float64(t.Connected))
	for class, sent := range t.Sent {
		counter(descSent, sent, class)
		counter(descReceived, t.Received[class], class)
	}
	counter(descBroken, t.Lost)
	counter(descDialFailures, t.DialFailures)
	counter(descTimeouts, t.Timeouts)
	counter(descOverloads, t.Overloads)
	gauge(descWaiting, float64(t.WaitingBytes))
	asLeader, asFollower := n.throttler.Granted()
	counter(descThrottled, asLeader, "leader")
	counter(descThrottled, asFollower, "follower")
	gauge(descCalls, float64(t.Calls))
}

// registerMetrics registers the node as a collector. If several nodes share a registry, only the first one succeeds.
func (n *Node) registerMetrics() {
	if n.opt.Registerer == nil {
		return
	}
	if err := n.opt.Registerer.Register(n); err != nil {
		n.log.Debug("Metrics", "err", err)
	}
}
