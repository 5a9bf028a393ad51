//go:build robustness

package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/harness"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// usage is what all brokers of a cluster hold together, by resource.
type usage map[string]int

// usageSlack is how much more than at its start a cluster may hold after everything was deleted. It covers the
// internal topics, buffers, bounded caches, and the metrics of APIs and errors.
var usageSlack = usage{
	"heap KiB": brokers * 16 << 10, "goroutines": brokers * 150, "descriptors": brokers * 40, "files": brokers * 30,
	"metric series": brokers * 1000,
}

// Before the final measurement, each of churnWorkers deletes churnQueues queues, because the faults have restarted
// the brokers and so hidden what earlier rounds left in memory.
const (
	churnWorkers = 12
	churnQueues  = 125
)

// withoutLeaks calls run, which must delete its topics and queues, and checks that the cluster returns to its level.
func (e *environment) withoutLeaks(run func() error) error {
	before, err := e.usage(e.timeout(stuckWrites))
	if err != nil {
		return err
	}
	if err := run(); err != nil {
		return err
	}
	workers, ctx := errgroup.WithContext(e.timeout(10 * time.Minute))
	for worker := range churnWorkers {
		workers.Go(func() error { return e.churn(ctx, worker) })
	}
	if err := workers.Wait(); err != nil {
		return violated(err, "queues cannot be declared and deleted")
	}
	var after usage
	err = harness.Until(e.timeout(3*time.Minute), time.Second, "too late", func() (err error) {
		after, err = e.usage(e.timeout(stuckWrites))
		for resource, slack := range usageSlack {
			if after[resource] > before[resource]+slack {
				err = errors.Join(err, fmt.Errorf("%s: %d, now %d", resource, before[resource], after[resource]))
			}
		}
		return err
	})
	if err != nil {
		return violated(err, "leak: deleted objects still use resources")
	}
	fmt.Printf("== no leak: %v at first, %v now\n", before, after)
	return nil
}

// churn declares queues, publishes to them and deletes them.
func (e *environment) churn(ctx context.Context, worker int) error {
	confirms := make(chan bool, 1)
	o := amqpclient.Options{Confirmed: func(_ uint64, ok bool) { confirms <- ok }}
	c, err := e.c.DialAMQP(ctx, e.c.Nodes[worker%brokers], o)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close(ctx) }()
	if err := c.Confirm(ctx); err != nil {
		return err
	}
	for i := range churnQueues / e.clusters {
		name := fmt.Sprintf("job-%d-%d", worker, i)
		if _, err := amqpclient.Call[any](ctx, c, &wire.QueueDeclare{Queue: name, Durable: true}); err != nil {
			return err
		}
		_, _ = c.Publish("", name, false, (&wire.Properties{}).Append(nil), []byte(name)) // The next call fails too.
		select {
		case <-confirms:
		case <-c.Ended():
		case <-ctx.Done():
		}
		if _, err := amqpclient.Call[any](ctx, c, &wire.QueueDelete{Queue: name}); err != nil {
			return err
		}
	}
	return nil
}

// usage measures the brokers after a garbage collection.
func (e *environment) usage(ctx context.Context) (usage, error) {
	u := usage{}
	for _, n := range e.c.Nodes {
		profiles := api.Client{Root: "http://" + n.HTTPAddr + "/debug/pprof"}
		if _, err := profiles.Do(ctx, http.MethodGet, "/heap?gc=1", nil, nil); err != nil {
			return nil, err
		}
		metrics, err := n.Metrics(ctx)
		if err != nil {
			return nil, err
		}
		u["heap KiB"] += int(metrics["go_memstats_heap_alloc_bytes"]) >> 10
		u["goroutines"] += int(metrics["go_goroutines"])
		u["descriptors"] += int(metrics["process_open_fds"])
		u["metric series"] += len(metrics)
		u["files"] += countFiles(n.Dir)
	}
	return u, nil
}

// countFiles leaves out the internal topics, which are never deleted, and files that vanish meanwhile.
func countFiles(dir string) (files int) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		if strings.HasPrefix(filepath.Base(path), "__") {
			return fs.SkipDir
		}
		files++
		return nil
	})
	return files
}
