//go:build benchmarks

package main

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/integration/emulate"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/mirrors"
	"github.com/balsa-broker/balsa/internal/retry"
)

// standbyQueues measures a standby of queues, between two single brokers that are 50 ms apart.
func standbyQueues(r *Run, distance *emulate.Distance) error {
	// Only the standby uses the primary's second listener.
	primary, err := r.start(harness.Options{
		Nodes: 1, Dir: r.dir + "/primary", Listeners: []string{"NEAR", "FAR"},
		Set: []string{"listener.security.protocol.map=NEAR:PLAINTEXT,FAR:PLAINTEXT", "balsa.replica.sleep.ms=5000"},
	})
	if err != nil {
		return err
	}
	defer primary.Close()
	standby, err := r.cluster(1, "standby", "balsa.replica.sleep.ms=5000")
	if err != nil {
		return err
	}
	defer standby.Close()
	from := primary.Nodes[0].Listeners["FAR"]
	if err := distance.Add(from); err != nil {
		return err
	}
	distance.Set(farAway, 0)

	if err := r.busyStandbyQueue(primary, standby, from); err != nil {
		return err
	}
	return r.idleStandbyQueues(primary, standby)
}

// busyStandbyQueue creates the mirror, and measures it with one queue at half of its highest rate.
func (r *Run) busyStandbyQueue(primary, standby *harness.Cluster, from string) error {
	ctx, messages := r.timeout(5*time.Minute), r.sized(300_000)
	written, err := r.bench(primary.Bootstrap(), "publish", "-n", messages, "-s", 1024)
	if err != nil {
		return err
	}
	read, err := r.bench(primary.Bootstrap(), "deliver", "-n", messages)
	if err != nil {
		return err
	}
	half := int(1 / (1/written.Rate + 1/read.Rate) / 2)
	r.info("Half of the highest rate through one queue, 1 KiB", "messages/s", float64(half), nil)
	if _, err := mirrors.Command(ctx, standby, "mirror", "create", "primary", "--from", from, "--wait"); err != nil {
		return err
	}

	// Acknowledgements arrive once in each round, so the lag follows the pause between rounds. The last is the default.
	for _, load := range []struct{ rate, pause int }{{half, 100}, {20_000, 100}, {20_000, 5000}} {
		pause := fmt.Sprint(config.MirrorRefresh, "=", load.pause)
		_, purged := mirrors.Command(ctx, primary, "queue", "purge", "balsa-bench", "--yes")
		_, altered := mirrors.Command(ctx, standby, "mirror", "alter", "primary", "--config", pause)
		_, complete := mirrors.Command(ctx, standby, "mirror", "status", "primary", "--wait")
		rate, lags, err := r.sampleLag(primary, standby, load.rate)
		if err := cmp.Or(purged, altered, complete, err); err != nil {
			return err
		}

		title := fmt.Sprintf("%d messages/s, a pause of %d ms: ", load.rate, load.pause)
		r.atLeast(title+"the primary's rate", "messages/s", rate, 0.9*float64(load.rate), nil)
		r.info(title+"median lag", "s", median(lags), nil)
		r.atMost(title+"highest lag", "s", percentile(lags, 1), 1, nil)
	}
	return nil
}

// sampleLag runs a load, and returns its rate and the ages of the time up to which the standby is complete.
func (r *Run) sampleLag(primary, standby *harness.Cluster, rate int) (reached float64, lags []float64, _ error) {
	sampling, stop := context.WithCancel(r.ctx)
	var sampler errgroup.Group
	sampler.Go(func() error {
		client := api.Client{Root: "http://" + standby.Nodes[0].HTTPAddr}
		for pause := time.Second; retry.Sleep(sampling, pause) == nil; pause = 130 * time.Millisecond {
			m, err := client.Mirror(r.ctx, "primary", false)
			if err != nil {
				return err
			}
			lags = append(lags, time.Since(m.CompleteUpTo).Seconds())
		}
		return nil
	})

	length := time.Duration(r.rounds(20, 3)) * time.Second
	result, err := r.bench(primary.Bootstrap(), "deliver", "--rate", rate, "-s", 1024, "-d", length)
	stop()
	err = cmp.Or(sampler.Wait(), err)
	return result.Rate, lags, err
}

// idleStandbyQueues measures many queues, of which every tenth has a message, and then fails over.
func (r *Run) idleStandbyQueues(primary, standby *harness.Cluster) error {
	ctx, count := r.timeout(15*time.Minute), r.sized(10_000)
	var queues []map[string]any
	publish := []any{"-n", count / 10, "--clients", count / 10}
	for i := range count {
		queues = append(queues, map[string]any{"vhost": "/", "name": fmt.Sprint("q", i), "durable": true})
		if i%10 == 0 {
			publish = append(publish, "-q", fmt.Sprint("q", i))
		}
	}
	client := api.Client{Root: "http://" + primary.Nodes[0].HTTPAddr}
	_, err := client.Do(ctx, http.MethodPost, "/api/definitions", map[string]any{"queues": queues}, nil)
	if err != nil {
		return err
	}
	if _, err := r.bench(primary.Bootstrap(), "publish", publish...); err != nil {
		return err
	}
	_, err = mirrors.Command(ctx, standby, "mirror", "status", "primary", "--wait", "--timeout", "10m")
	if err != nil {
		return err
	}

	// Let the queues fall asleep.
	title, length := report.Quantity(float64(count), "mirrored queues"), time.Duration(r.rounds(20, 5))*time.Second
	if err := retry.Sleep(ctx, length); err != nil {
		return err
	}
	inPrimary, inStandby := cpuSeconds(primary.Nodes), cpuSeconds(standby.Nodes)
	if err := retry.Sleep(ctx, length); err != nil {
		return err
	}
	r.atMost(title+", CPU of the primary", "cores", (cpuSeconds(primary.Nodes)-inPrimary)/length.Seconds(), 0.05, nil)
	r.atMost(title+", CPU of the standby", "cores", (cpuSeconds(standby.Nodes)-inStandby)/length.Seconds(), 0.05, nil)

	primary.Close()
	began := time.Now()
	_, err = mirrors.Command(ctx, standby, "mirror", "failover", "primary", "--yes", "--timeout", "5m")
	if err != nil {
		return err
	}
	r.atMost(title+", failover", "s", time.Since(began).Seconds(), 10, nil)
	_, err = r.bench(standby.Bootstrap(), "deliver", "-q", "q0", "-n", 1)
	return err
}
