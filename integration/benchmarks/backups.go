//go:build benchmarks

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/retry"
)

// backUp makes a backup, which must be complete.
func backUp(ctx context.Context, c *harness.Cluster) (*api.Backup, error) {
	var out []byte
	err := balsa(ctx, c, func(line []byte) error {
		out = append(out, line...)
		return nil
	}, "backup", "create", "--wait", "--timeout", "20m", "-o", "json")
	var job api.BackupJob
	if err := cmp.Or(err, json.Unmarshal(out, &job)); err != nil {
		return nil, err
	}
	if job.Backup == nil || !job.Backup.Complete() {
		return nil, fmt.Errorf("the backup is not complete: %s", out)
	}
	return job.Backup, nil
}

// backupPause measures how long a transactional producer waits during a backup of many partitions: first while they are
// awake, and then while they sleep and have not changed.
func backupPause(r *Run) error {
	store, err := r.directoryStore()
	if err != nil {
		return err
	}
	c, err := r.clusterWithStore(3, "cluster", store, "transaction.state.log.num.partitions=3")
	if err != nil {
		return err
	}
	defer c.Close()
	ctx := r.timeout(30 * time.Minute)
	partitions, err := createPartitions(ctx, c, "idle", r.sized(3000))
	if err := cmp.Or(err, c.CreateTopic(ctx, "payments", 1, 3, nil)); err != nil {
		return err
	}
	producer, err := c.Client(kgo.TransactionalID("payer"), kgo.DefaultProduceTopic("payments"), kgo.ProducerLinger(0))
	if err != nil {
		return err
	}
	defer producer.Close()
	if err := cmp.Or(transact(ctx, producer), writeEach(ctx, c, partitions)); err != nil {
		return err
	}
	r.info("Partitions", "", float64(len(partitions)), nil)
	if err := r.backUpBeside(ctx, c, producer, "First backup"); err != nil {
		return err
	}

	err = harness.Until(ctx, time.Second, "wait for sleep", func() error {
		awake, err := awakeReplicas(ctx, c, partitions[0].topic)
		if err == nil && awake > 0 {
			err = fmt.Errorf("%d replicas are awake", awake)
		}
		return err
	})
	if err != nil {
		return err
	}
	// A partition that falls asleep moves to its preferred replica, whose files this backup uploads.
	if _, err := backUp(ctx, c); err != nil {
		return err
	}
	pieces := countFiles(r.dir + "/store/*/pieces/*/*")
	if err := r.backUpBeside(ctx, c, producer, "Backup of sleeping partitions"); err != nil {
		return err
	}
	awake, err := awakeReplicas(ctx, c, partitions[0].topic)
	r.atMost("Replicas that this backup woke", "", float64(awake), 0, nil)
	// The producer changes its topic and one partition of the transaction log.
	r.atMost("Pieces that this backup uploaded", "", float64(countFiles(r.dir+"/store/*/pieces/*/*")-pieces), 10, nil)
	return err
}

func countFiles(pattern string) int {
	paths, _ := filepath.Glob(pattern)
	return len(paths)
}

func awakeReplicas(ctx context.Context, c *harness.Cluster, topic string) (awake int, err error) {
	for _, n := range c.Nodes {
		status, err := n.TopicStatus(ctx, topic)
		if err != nil {
			return 0, err
		}
		awake += len(slices.DeleteFunc(status.Local, func(r harness.Replica) bool { return r.Sleeping }))
	}
	return awake, nil
}

func transact(ctx context.Context, producer *kgo.Client) error {
	if err := producer.BeginTransaction(); err != nil {
		return err
	}
	if err := producer.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(); err != nil {
		return err
	}
	return producer.EndTransaction(ctx, kgo.TryCommit)
}

// backUpBeside makes a backup while the producer runs transactions, and records the duration of the longest one.
func (r *Run) backUpBeside(ctx context.Context, c *harness.Cluster, producer *kgo.Client, name string) error {
	running, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	var longest time.Duration
	go func() {
		var err error
		for err == nil && retry.Sleep(running, 5*time.Millisecond) == nil {
			began := time.Now()
			err = transact(ctx, producer)
			longest = max(longest, time.Since(began))
		}
		ended <- err
	}()
	backup, err := backUp(ctx, c)
	stop()
	if err := cmp.Or(err, <-ended); err != nil {
		return err
	}
	r.info(name+": duration", "s", float64(backup.TookMillis)/1e3, nil)
	r.atMost(name+": longest transaction", "ms", longest.Seconds()*1e3, 500, nil)
	return nil
}

// restoreCluster restores many tiered partitions, each with uploaded records and with a tail of 1 MiB, into an empty
// cluster. It measures the time until every partition has acknowledged a new record.
func restoreCluster(r *Run) error {
	store, err := r.directoryStore()
	if err != nil {
		return err
	}
	ctx, count := r.timeout(30*time.Minute), r.sized(1000)
	partitions := make([]partitionID, count)
	for i := range partitions {
		partitions[i] = partitionID{tieredTopic, int32(i)}
	}
	backup, err := r.fillAndBackUp(ctx, store, partitions)
	if err != nil {
		return err
	}
	c, err := r.clusterWithStore(3, "restored", store)
	if err != nil {
		return err
	}
	defer c.Close()
	began := time.Now()
	if err := balsa(ctx, c, nil, "backup", "restore", backup.ID, "--wait", "--timeout", "20m"); err != nil {
		return err
	}
	if err := writeEach(ctx, c, partitions); err != nil {
		return err
	}
	r.info("Partitions", "", float64(count), nil)
	r.info("Data downloaded", "MiB", float64(backup.Bytes>>20), nil)
	r.atMost("Time until every partition has accepted a record", "s", time.Since(began).Seconds(), 60, nil)
	_, _, err = readPartition(ctx, c, tieredTopic, 0, 3, "")
	return err
}

// fillAndBackUp runs a cluster that fills the partitions and is backed up. It then deletes the cluster's disks.
func (r *Run) fillAndBackUp(ctx context.Context, store string, partitions []partitionID) (*api.Backup, error) {
	c, err := r.clusterWithStore(3, "lost", store)
	if err != nil {
		return nil, err
	}
	defer func() {
		c.Close()
		_ = os.RemoveAll(filepath.Join(r.dir, "lost"))
	}()
	configs := tiered(1)
	configs["segment.ms"] = new("1") // Each record closes the segment of the previous one.
	if err := c.CreateTopic(ctx, tieredTopic, int32(len(partitions)), 3, configs); err != nil {
		return nil, err
	}
	for range 3 {
		if err := cmp.Or(writeEach(ctx, c, partitions), awaitUploads(ctx, c)); err != nil {
			return nil, err
		}
	}
	err = balsa(ctx, c, nil, "config", "set", "segment.ms=604800000", "--topic", tieredTopic)
	if err := cmp.Or(err, c.WaitMetadata(ctx)); err != nil {
		return nil, err
	}
	if _, err := r.produceMiB(c, tieredTopic, len(partitions)*1024/1000); err != nil {
		return nil, err
	}
	return backUp(ctx, c)
}
