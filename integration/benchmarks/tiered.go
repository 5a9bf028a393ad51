//go:build benchmarks

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/bucket"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/segment/remote/s3/s3test"
)

const (
	tieredTopic  = "tiered"
	tieredRecord = 16 << 10 // bytes
)

// tieredMiB returns the value of -tiered-mib, or else the given default. With -short it returns at most 320 MiB.
func (r *Run) tieredMiB(full int) int { return cmp.Or(r.historyMiB, r.rounds(full, min(full, 320))) }

// directoryStore creates a directory, and returns the setting that makes it the object store.
func (r *Run) directoryStore() (string, error) {
	dir, err := filepath.Abs(filepath.Join(r.dir, "store"))
	if err != nil {
		return "", err
	}
	return "balsa.remote.url=" + (&url.URL{Scheme: "file", Path: dir}).String(), os.MkdirAll(dir, 0o755)
}

// clusterWithStore starts a cluster that makes backups only on request, and waits until it can use its object store.
func (r *Run) clusterWithStore(nodes int, name string, set ...string) (*harness.Cluster, error) {
	c, err := r.start(harness.Options{
		Nodes: nodes, Dir: filepath.Join(r.dir, name), Env: bucket.AnyKey,
		Set: append(set, "balsa.backup.interval.ms=-1"),
	})
	if err != nil {
		return nil, err
	}
	ctx := r.timeout(time.Minute)
	err = harness.Until(ctx, 200*time.Millisecond, "check the store", func() error {
		return balsa(ctx, c, nil, "remote", "check")
	})
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// tiered returns the settings of a tiered topic that keeps the given number of uploaded bytes on the brokers.
func tiered(localBytes int) map[string]*string {
	local := fmt.Sprint(localBytes)
	return map[string]*string{"remote.storage.enable": new("true"), "local.retention.bytes": &local}
}

// produceMiB writes records that do not compress to an existing topic.
func (r *Run) produceMiB(c *harness.Cluster, topic string, mib int, args ...any) (benchReport, error) {
	return r.bench(c.Bootstrap(), "produce", append(args, "--topic", topic, "--acks", "all",
		"--record-size", tieredRecord, "--records", mib<<20/tieredRecord, "--window", 4096)...)
}

// awaitUploads waits until no closed segment has been waiting for its upload in three checks, a second apart.
func awaitUploads(ctx context.Context, c *harness.Cluster) error {
	calm := 0
	return harness.Until(ctx, time.Second, "wait for uploads", func() error {
		status, err := api.Client{Root: "http://" + c.Nodes[0].HTTPAddr}.Remote(ctx)
		if err != nil || status.PendingBytes() > 0 {
			calm = 0
			return cmp.Or(err, errors.New("segments are waiting"))
		}
		if calm++; calm < 3 {
			return errors.New("segments were waiting a moment ago")
		}
		return nil
	})
}

// uploading compares the produce rates of a tiered topic and an ordinary one. The bucket discards what it receives,
// because a real one would run on other machines.
func uploading(r *Run) error {
	proxy := bucket.StartProxy(s3test.Handler(bucket.Name))
	defer proxy.Close()
	proxy.Set(bucket.Discarding)
	c, err := r.clusterWithStore(3, "cluster", proxy.Setting())
	if err != nil {
		return err
	}
	defer c.Close()
	mib := r.tieredMiB(2048)
	var rates [2][]float64
	for round := range r.rounds(5, 1) {
		for i, enabled := range []string{"false", "true"} {
			topic := fmt.Sprint("topic-", round, "-", enabled)
			// Small segments keep the uploads running for the whole measurement.
			configs := map[string]*string{"remote.storage.enable": &enabled, "segment.bytes": new("33554432")}
			if err := c.CreateTopic(r.timeout(time.Minute), topic, 3, 3, configs); err != nil {
				return err
			}
			result, err := r.produceMiB(c, topic, mib)
			if err == nil {
				err = awaitUploads(r.timeout(5*time.Minute), c)
			}
			if err := cmp.Or(err, balsa(r.ctx, c, nil, "topic", "delete", topic, "--yes")); err != nil {
				return err
			}
			rates[i] = append(rates[i], result.Rate*tieredRecord/1e6)
		}
	}
	r.info("Produce to an ordinary topic", "MB/s", median(rates[0]), rates[0])
	r.info("Produce to a tiered topic", "MB/s", median(rates[1]), rates[1])
	r.atLeast("Rate while uploading, relative to the rate without", "%", 100*median(rates[1])/median(rates[0]), 90, nil)
	return nil
}

// shortMove moves one replica of a large tiered partition to a fourth broker. The other replicas keep 512 MiB of
// uploaded segments, which must not be copied.
func shortMove(r *Run) error {
	store, err := r.directoryStore()
	if err != nil {
		return err
	}
	c, err := r.clusterWithStore(4, "cluster", store)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx := r.timeout(time.Hour)
	reassign := func(to string) error {
		return balsa(ctx, c, nil, "partition", "reassign", tieredTopic, "--to", to, "--wait", "--timeout", "10m")
	}
	if err := cmp.Or(c.CreateTopic(ctx, tieredTopic, 1, 3, tiered(512<<20)), reassign("1,2,3")); err != nil {
		return err
	}
	// The last 100 MiB fill most of a segment. Waiting for the uploads limits the disk space that the brokers need.
	mib := r.tieredMiB(20<<10) + 100
	for left := mib; left > 0; left -= 1024 {
		if _, err := r.produceMiB(c, tieredTopic, min(left, 1024)); err != nil {
			return err
		}
		if err := awaitUploads(ctx, c); err != nil {
			return err
		}
	}
	target := c.Node(4)
	written, began := ioBytes(target, "wchar"), time.Now()
	if err := reassign("4,1,2"); err != nil {
		return err
	}
	r.info("Size of the partition", "MiB", float64(mib), nil)
	r.atMost("Time for the move", "s", time.Since(began).Seconds(), 5, nil)
	r.atMost("Data written by the new replica's broker", "MiB", (ioBytes(target, "wchar")-written)/(1<<20), 256, nil)
	_, _, err = readPartition(ctx, c, tieredTopic, 0, 1, "")
	return err
}

// readPartition reads records of partition 0 with a new client. It returns the times until the first record and the
// last one arrived. If the argument beside names a topic, the client also fetches that topic's oldest records, and must
// get none.
func readPartition(
	ctx context.Context, c *harness.Cluster, topic string, from, count int64, beside string,
) (first, last time.Duration, err error) {
	partitions := map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(from)}}
	if beside != "" {
		partitions[beside] = map[int32]kgo.Offset{0: kgo.NewOffset().At(0)}
	}
	began := time.Now()
	cl, err := c.Client(kgo.ConsumePartitions(partitions), kgo.ConsumeResetOffset(kgo.NoResetOffset()))
	if err != nil {
		return 0, 0, err
	}
	defer cl.Close()
	for next := from; next < from+count; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return 0, 0, err
		}
		first = cmp.Or(first, time.Since(began))
		for record := range fetches.RecordsAll() {
			if record.Topic != topic || record.Offset != next {
				return 0, 0, fmt.Errorf("received %s at offset %d, want %s at %d",
					record.Topic, record.Offset, topic, next)
			}
			next++
		}
	}
	return first, time.Since(began), nil
}

// tieredReads reads from a bucket that takes 30 ms for each request, and then reads a local partition while the bucket
// does not respond. The topic has one replica, so that both partitions are in the same fetch requests.
func tieredReads(r *Run) error {
	proxy := bucket.StartProxy(s3test.Handler(bucket.Name))
	defer proxy.Close()
	c, err := r.clusterWithStore(1, "cluster", proxy.Setting())
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, mib := r.timeout(20*time.Minute), r.tieredMiB(1024)
	records := int64(mib << 20 / tieredRecord)
	err = cmp.Or(c.CreateTopic(ctx, tieredTopic, 1, 1, tiered(1)), c.CreateTopic(ctx, "local", 1, 1, nil))
	if err != nil {
		return err
	}
	// The extra data closes the last segment that is read.
	_, errTiered := r.produceMiB(c, tieredTopic, mib+256)
	_, errLocal := r.produceMiB(c, "local", mib)
	if err := cmp.Or(errTiered, errLocal, awaitUploads(ctx, c)); err != nil {
		return err
	}

	proxy.Set(bucket.Distant(30 * time.Millisecond))
	var firsts []float64
	for i := range int64(5) { // Going backwards keeps these records out of the read-ahead of the previous ones.
		first, _, err := readPartition(ctx, c, tieredTopic, (4-i)*records/5+100, 1, "")
		if err != nil {
			return err
		}
		firsts = append(firsts, first.Seconds()*1e3)
	}
	r.atMost("Time to the first record, maximum", "ms", slices.Max(firsts), 200, firsts)
	rate := func(topic, beside string) (float64, error) {
		if err := cmp.Or(c.Nodes[0].Stop(), c.Start(ctx)); err != nil { // The restart empties the cache.
			return 0, err
		}
		_, took, err := readPartition(ctx, c, topic, 0, records, beside)
		return float64(mib<<20) / 1e6 / took.Seconds(), err
	}
	remote, err := rate(tieredTopic, "")
	if err != nil {
		return err
	}
	r.atLeast("One consumer of tiered records", "MB/s", remote, 100, nil)

	proxy.Set(bucket.Stalled)
	var rates [2][]float64
	for range r.rounds(5, 1) {
		for i, beside := range []string{"", tieredTopic} {
			local, err := rate("local", beside)
			if err != nil {
				return err
			}
			rates[i] = append(rates[i], local)
		}
	}
	r.info("One consumer of local records", "MB/s", median(rates[0]), rates[0])
	r.atLeast("The same with a stalled tiered partition in its fetches, relative", "%",
		100*median(rates[1])/median(rates[0]), 90, nil)
	return nil
}
